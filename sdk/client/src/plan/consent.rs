//! Gets the consent that a plan needs: from the flags, or else on a terminal. Without one, the answer is no.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, IsTerminal, Read},
};

use clap::Args;

use super::{Consent, Effect, Plan};
use crate::{failure::Failure, table::printable};

/// A question or refusal lists this many effects.
const MAX_LISTED: usize = 20;

#[derive(Args, Clone, Copy, Debug, Default)]
pub struct ConsentFlags {
    /// Agree to stop, remove or break what the command does not name.
    #[arg(long, short)]
    pub yes: bool,
    /// Agree to destroy data.
    #[arg(long)]
    pub destroy_data: bool,
}

// For a command that never destroys data.
#[derive(Args, Clone, Copy, Debug, Default)]
pub struct YesFlag {
    /// Agree to stop, remove or break what the command does not name.
    #[arg(long, short)]
    pub yes: bool,
}

impl From<YesFlag> for ConsentFlags {
    fn from(YesFlag { yes }: YesFlag) -> ConsentFlags {
        ConsentFlags { yes, destroy_data: false }
    }
}

impl ConsentFlags {
    /// Fails unless the user agrees to every effect.
    pub fn require(self, plan: &Plan) -> Result<(), Failure> {
        let Some(missing) = self.missing(plan) else { return Ok(()) };
        match ask(&format!("This would:\n{}\nContinue?", missing.list)) {
            Some(true) => Ok(()),
            Some(false) => Err(Failure::new("nothing was changed")),
            None => Err(missing.refusal()),
        }
    }

    fn missing(self, plan: &Plan) -> Option<Missing> {
        let is_given = |consent| match consent {
            Consent::Yes => self.yes,
            Consent::DestroyData => self.destroy_data,
        };
        let mut effects: Vec<&Effect> =
            plan.effects().iter().filter(|effect| effect.consent().is_some_and(|consent| !is_given(consent))).collect();
        if effects.is_empty() {
            return None;
        }
        // A list that is cut short must still show the loss of data.
        effects.sort_by_key(|effect| effect.consent() != Some(Consent::DestroyData));
        let mut lines: Vec<String> =
            effects.iter().take(MAX_LISTED).map(|effect| format!("  {}", printable(&effect.description))).collect();
        if effects.len() > MAX_LISTED {
            lines.push(format!("  and {} more", effects.len() - MAX_LISTED));
        }
        let mut flags = Vec::new();
        for (consent, flag) in [(Consent::Yes, "--yes"), (Consent::DestroyData, "--destroy-data")] {
            if plan.needs(consent) && !is_given(consent) {
                flags.push(flag);
            }
        }
        Some(Missing { list: lines.join("\n"), flags: flags.join(" and ") })
    }
}

/// The effects that lack consent, and the flags that would give it.
struct Missing {
    list: String,
    flags: String,
}

impl Missing {
    fn refusal(&self) -> Failure {
        Failure::new(format!("nothing was changed, because this would:\n{}\nTo agree, add {}.", self.list, self.flags))
    }
}

/// `None` without a terminal.
fn ask(question: &str) -> Option<bool> {
    if !io::stderr().is_terminal() {
        return None;
    }
    // Standard input may have the definition. Under `su -c`, it is a terminal although the process has no controlling one.
    let terminal: Box<dyn Read> =
        if io::stdin().is_terminal() { Box::new(io::stdin()) } else { Box::new(File::open("/dev/tty").ok()?) };
    eprint!("{question} [y/N] ");
    let mut answer = String::new();
    BufReader::new(terminal).read_line(&mut answer).ok()?;
    Some(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Action;

    #[test]
    fn each_flag_covers_only_its_own_effects() {
        let plan = Plan::from_iter([
            Effect::named(Action::Stop, "web", "stop web"),
            Effect::implied(Action::Remove, "cache", "remove cache"),
            Effect::implied(Action::DestroyData, "db", "destroy the volumes of db"),
        ]);
        let refusal = |yes, destroy_data| ConsentFlags { yes, destroy_data }.missing(&plan).map(|one| one.refusal().why);
        let expected = |list: &str, flags: &str| {
            Some(format!("nothing was changed, because this would:\n{list}\nTo agree, add {flags}."))
        };
        assert_eq!(
            refusal(false, false),
            expected("  destroy the volumes of db\n  remove cache", "--yes and --destroy-data")
        );
        assert_eq!(refusal(true, false), expected("  destroy the volumes of db", "--destroy-data"));
        assert_eq!(refusal(false, true), expected("  remove cache", "--yes"));
        assert_eq!(refusal(true, true), None);
    }
}
