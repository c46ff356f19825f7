//! Checks the words of the command that `mesos run`, `mesos exec` or `mesos batch submit` is to run.
//!
//! The parser gives that command all words from its program on. A later option may be meant for the program or for `mesos`,
//! and a wrong guess would run something else, or run it elsewhere. So it is refused, unless `--` precedes the program.

use std::ffi::{OsStr, OsString};

use clap::{ArgMatches, error::ErrorKind};

const SHELL_OPERATORS: [&str; 6] = ["|", "||", "&&", ">", ">>", "2>&1"];
/// The starts of variables that only a task has, so that the user's own shell cannot have been meant to expand them.
const TASK_VARIABLES: [&str; 3] = ["$MESOS_", "${MESOS_", "$RANK"];

/// The command that is to run, as the parser has read it from the end of `line`.
pub(crate) struct CommandWords<'a> {
    line: &'a [OsString],
    words: Vec<&'a OsStr>,
    /// Whether a command of one word would be passed to a shell.
    has_shell: bool,
}

impl<'a> CommandWords<'a> {
    pub(crate) fn find(matches: &'a ArgMatches, line: &'a [OsString]) -> Option<CommandWords<'a>> {
        let (selected, has_shell) = match matches.subcommand()? {
            // With `--like`, all later words are the program's.
            ("run", run) if run.contains_id("like") => return None,
            ("run", run) => (run, !run.get_flag("no_shell")),
            ("exec", exec) => (exec, false),
            (_, framework) => match framework.subcommand()? {
                ("submit", submit) => (submit, true),
                _ => return None,
            },
        };
        Some(CommandWords { line, words: selected.try_get_raw("command").ok()??.collect(), has_shell })
    }

    /// The words of `line` before the program.
    fn before(&self) -> &[OsString] {
        &self.line[..self.line.len().saturating_sub(self.words.len())]
    }

    fn late_option(&self) -> Option<&OsStr> {
        if self.before().last().is_some_and(|word| word == "--") {
            return None;
        }
        self.words.iter().skip(1).copied().find(|word| *word != "-" && word.as_encoded_bytes().starts_with(b"-"))
    }

    /// A quoted shell command has its arguments already, so the options after it are ours. Returns the line with those first.
    pub(crate) fn with_options_first(&self) -> Option<Vec<OsString>> {
        let (script, options) = self.words.split_first()?;
        if !self.has_shell || self.late_option().is_none() || !script.to_string_lossy().contains(char::is_whitespace) {
            return None;
        }
        let mut line = self.before().to_vec();
        line.extend(options.iter().map(OsString::from));
        line.extend(["--".into(), script.into()]);
        Some(line)
    }

    pub(crate) fn check(&self) -> Result<(), clap::Error> {
        let refuse = |why: String| Err(clap::Error::raw(ErrorKind::InvalidValue, format!("{why}\n")));
        if let Some(option) = self.late_option() {
            // The value is left out, because it may be secret.
            let option = option.to_string_lossy();
            let name = option.split('=').next().unwrap_or_default();
            return refuse(format!(
                "{name:?} follows the program {:?}; put the options of mesos first, and then `--` before the command",
                self.words[0]
            ));
        }
        match self.word_for_a_shell() {
            Some(word) => refuse(format!(
                "no shell reads {word:?}, because several words are a program and its arguments; quote the whole command as \
                 one argument"
            )),
            None => Ok(()),
        }
    }

    /// The first argument that only a shell would understand. The script of `sh -c` or `bash -ec` does reach one.
    fn word_for_a_shell(&self) -> Option<&OsStr> {
        if !self.has_shell {
            return None;
        }
        for pair in self.words.windows(2) {
            let (previous, word) = (pair[0].to_string_lossy(), pair[1].to_string_lossy());
            let is_script = previous.starts_with('-') && previous.ends_with('c');
            let has_variable = TASK_VARIABLES.iter().any(|variable| word.contains(variable));
            if !is_script && (has_variable || SHELL_OPERATORS.contains(&&*word)) {
                return Some(pair[1]);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use crate::args::{self, Cli, Command, RunCommand};

    fn read(line: &str) -> Result<Cli, String> {
        let words = shlex::split(&format!("mesos {line}")).unwrap();
        args::read(words.into_iter().map(Into::into).collect()).map_err(|error| error.to_string())
    }

    #[test]
    fn options_after_the_program_are_refused() {
        for start in ["run", "batch submit", "exec web"] {
            for (command, option) in [
                ("./train.sh --user ann data.csv", "--user"),
                ("ls -l", "-l"),
                ("python3 --version", "--version"),
                ("git log -- file", "--"),
                ("./deploy --token=secret", "--token"),
            ] {
                let refusal = read(&format!("{start} {command}")).unwrap_err();
                assert!(refusal.contains(&format!("{option:?} follows")) && !refusal.contains("secret"), "{refusal}");
                assert!(read(&format!("{start} --json -- {command}")).unwrap().common.json, "{start} {command}");
            }
        }
        assert!(read("run 'echo a' --cpus 2 b").is_err());
    }

    #[test]
    fn words_reach_the_program() {
        for (line, name, command) in [
            ("--name a -- ./x --name b -- c", "a", &["./x", "--name", "b", "--", "c"][..]),
            ("'echo one' --name a", "a", &["echo one"]),
            ("cat -", "run", &["cat", "-"]),
            ("-- bash -ec 'echo $RANK'", "run", &["bash", "-ec", "echo $RANK"]),
            ("--no-shell echo '|'", "run", &["echo", "|"]),
            ("--like shop.web ./x --name b", "run", &["./x", "--name", "b"]),
        ] {
            let Command::Run(RunCommand::Run(run)) = read(&format!("run {line}")).unwrap().command else { panic!("{line}") };
            assert_eq!(run.name, name, "{line}");
            assert_eq!(run.command, command, "{line}");
        }
    }

    #[test]
    fn options_may_follow_the_name_in_exec() {
        assert_eq!(read("exec web --master m1 ls").unwrap().config.values()["master"], "m1");
    }

    #[test]
    fn words_for_a_shell_are_refused() {
        for line in ["run ls '|' wc", "batch submit -- ./simulate --seed '$MESOS_ARRAY_INDEX'"] {
            assert!(read(line).unwrap_err().contains("quote the whole command"), "{line}");
        }
    }
}
