//! Rewrites the typed flags in their canonical form. Anything unknown is left for clap to report.

use std::{
    ffi::{OsStr, OsString},
    os::unix::ffi::OsStrExt,
};

use super::{Loader, Source, Target};

pub(super) struct CommandLine {
    pub(super) words: Vec<OsString>,
    /// The index after the last subcommand, where flags from other sources are inserted.
    pub(super) flags_at: usize,
    /// Help and version must work even if the other sources are broken.
    pub(super) asks_for_help: bool,
}

impl Loader<'_> {
    pub(super) fn read_command_line(&mut self, line: Vec<OsString>) -> Result<CommandLine, String> {
        let mut rest = line.into_iter().peekable();
        let mut words = Vec::from_iter(rest.next());
        let (mut flags_at, mut asks_for_help) = (words.len(), false);
        let mut positionals = 0;
        while let Some(word) = rest.next_if(|word| word != "--") {
            let found = long_flag(&word).and_then(|(name, value)| Some((self.scope.find(name)?, value)));
            if let Some(((target, negated), value)) = found {
                let takes_next = value.is_none() && !negated && !target.is_boolean();
                let next = rest.next_if(|next| takes_next && (next == "-" || !next.as_bytes().starts_with(b"-")));
                if takes_next && next.is_none() && matches!(target, Target::Flag(_)) {
                    self.leave_to_clap(target);
                    words.push(format!("--{}", target.name()).into());
                } else {
                    words.extend(self.set(target, negated, value.or(next.as_deref()), &Source::CommandLine)?);
                }
                continue;
            }
            let text = word.to_string_lossy();
            if ["--help", "-h", "--version", "-V"].contains(&&*text) {
                asks_for_help = true;
            } else if let Some(letters) = text.strip_prefix('-').filter(|letters| !letters.starts_with('-')) {
                let typed = self.scope.flags().filter(|flag| flag.get_short().is_some_and(|short| letters.contains(short)));
                for flag in typed.collect::<Vec<_>>() {
                    self.leave_to_clap(Target::Flag(flag));
                }
            } else if self.scope.enter(&text) {
                flags_at = words.len() + 1;
                positionals = 0;
            } else if !text.starts_with('-') && !self.lacks_value(&words) {
                if self.scope.trailing_position() == Some(positionals) {
                    // The remaining words are not this command's flags.
                    words.push(word);
                    break;
                }
                positionals += 1;
            }
            words.push(word);
        }
        words.extend(rest);
        Ok(CommandLine { words, flags_at, asks_for_help })
    }

    /// Whether the last word is a short flag that takes the next word as its value.
    fn lacks_value(&self, words: &[OsString]) -> bool {
        let is_last = |short: char| words.last().is_some_and(|word| *word == *format!("-{short}"));
        self.scope.flags().any(|flag| flag.get_action().takes_values() && flag.get_short().is_some_and(is_last))
    }

    /// Notes that a flag was typed, so that no other source sets it again.
    fn leave_to_clap(&mut self, target: Target<'_>) {
        self.chosen.insert(target.name().to_owned(), (OsString::new(), Source::CommandLine));
    }
}

/// Splits `--name` or `--name=value`.
fn long_flag(word: &OsStr) -> Option<(&str, Option<&OsStr>)> {
    let mut parts = word.as_bytes().strip_prefix(b"--")?.splitn(2, |byte| *byte == b'=');
    Some((str::from_utf8(parts.next()?).ok()?, parts.next().map(OsStr::from_bytes)))
}
