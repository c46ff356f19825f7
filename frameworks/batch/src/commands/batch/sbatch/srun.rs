//! Checks a call of `srun` at submission, against the `getopt` lists in `srun.sh`.

pub(super) const SCRIPT: &str = include_str!("srun.sh");

/// The values that the script assigns or appends to a variable.
fn values(variable: &'static str) -> impl Iterator<Item = &'static str> {
    SCRIPT.lines().filter_map(move |line| line.strip_prefix(variable)?.trim_start_matches('+').strip_prefix('='))
}

/// The first option before the command that `srun` lacks. It stops at a word whose meaning only the shell can tell.
pub(super) fn missing_option<'a>(arguments: &[&'a str]) -> Option<&'a str> {
    let mut words = arguments.iter().copied().take_while(|word| word.matches(['"', '\'']).count() % 2 == 0);
    while let Some(word) = words.next() {
        let takes_next_word = match word.strip_prefix("--") {
            Some(option) if option.starts_with(char::is_alphabetic) => long_takes_next_word(option),
            _ => short_takes_next_word(word.strip_prefix('-').filter(|rest| rest.starts_with(char::is_alphabetic))?),
        };
        match takes_next_word {
            None => return Some(word),
            Some(true) => drop(words.next()),
            Some(false) => {}
        }
    }
    None
}

/// `None` if the option is unknown. It may be abbreviated.
fn long_takes_next_word(option: &str) -> Option<bool> {
    let name = option.split(['=', '$']).next()?;
    let known = values("_applied").chain(values("_without_effect")).flat_map(|list| list.split(','));
    let found = known.filter(|known| known.starts_with(name)).min_by_key(|known| known.len())?;
    Some(name == option && found.matches(':').count() == 1)
}

/// The same for a run of letters.
fn short_takes_next_word(letters: &str) -> Option<bool> {
    let known = values("_short").next()?;
    for (position, letter) in letters.char_indices() {
        let (_, after) = known.split_once(letter)?;
        if after.starts_with(':') {
            return Some(position + 1 == letters.len() && !after.starts_with("::"));
        }
    }
    Some(false)
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, sample::select};

    use super::*;

    const KNOWN: &[&str] = &["-n 2", "-n$N", "-ul", "-K", "-J -t", "--exclusive", "--mem 1G", "--cpus-per=2", "--label"];

    proptest! {
        #[test]
        fn only_options_before_the_command_count(
            known in prop::collection::vec(select(KNOWN), 0..5),
            missing in select(&["-t", "-lZ", "--task-prolog=a", "--cpu-freq"][..]),
        ) {
            let known = Vec::from_iter(known.iter().flat_map(|option| option.split(' ')));
            prop_assert_eq!(missing_option(&[&known[..], &[missing, "program"]].concat()), Some(missing));
            prop_assert_eq!(missing_option(&[&known[..], &["program", missing]].concat()), None);
        }
    }
}
