//! Finds the local script or program that a command runs, and uploads it.

use std::{
    fs::File,
    io::{self, Read},
    os::unix::fs::PermissionsExt,
    path::{Component, Path, PathBuf},
};

use mesos_protocol::uploads::Kind;

use super::{directives::Directives, flags::shell_words, slurm, submission::Submission};

/// Only this much of a file is read as a script.
pub(super) const MAX_SCRIPT_BYTES: usize = 1 << 20;
const INTERPRETERS: [&str; 9] = ["sh", "bash", "zsh", "python", "perl", "ruby", "node", "julia", "Rscript"];
const SHELLS: [&str; 5] = ["sh", "bash", "dash", "ksh", "zsh"];

/// A command that names a file of this machine as its program, or as the first argument of an interpreter.
pub(super) struct Script {
    interpreter: Option<String>,
    pub(super) path: PathBuf,
    /// The rest of the command, as the shell reads it.
    rest: String,
    /// The start of the file.
    head: Vec<u8>,
}

/// Splits off the first word of a shell command, if it is plain or in single quotes.
fn first_word(command: &str) -> Option<(&str, &str)> {
    let command = command.trim_start_matches(' ');
    let is_plain = |c: char| c.is_alphanumeric() || "_-./:,+@".contains(c);
    let (word, rest) = match command.strip_prefix('\'') {
        Some(quoted) => quoted.split_once('\'')?,
        None => command.split_at(command.find(|c| !is_plain(c)).unwrap_or(command.len())),
    };
    let is_whole = rest.is_empty() || rest.starts_with([' ', '\t', '\n', ';', '&', '|', '<', '>']);
    (is_whole && !word.is_empty()).then_some((word, rest))
}

fn without_version(program: &str) -> &str {
    program.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.')
}

fn is_on_path(name: &str) -> bool {
    std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default())
        .any(|directory| directory.is_absolute() && directory.join(name).is_file())
}

impl Script {
    pub(super) fn find(submission: &mut Submission) -> Result<Option<Script>, String> {
        let spec = &submission.spec;
        let command = spec.command.as_str();
        // The name of a file may have spaces.
        let split = if Path::new(command).is_file() { Some((command, "")) } else { first_word(command) };
        let Some((program, arguments)) = split else { return Ok(None) };
        let is_interpreter = INTERPRETERS.contains(&without_version(program));
        let (interpreter, word, rest) = match first_word(arguments) {
            Some((file, rest)) if is_interpreter => (Some(program.to_owned()), file, rest),
            _ => (None, program, arguments),
        };
        let path = PathBuf::from(word);
        if !path.is_file() {
            let is_input = spec.input.files.iter().any(|file| word.strip_prefix("./") == Some(&file.name));
            let may_exist_there =
                is_input || spec.wdir.is_some() || !spec.input_from.is_empty() || may_be_supplied(submission);
            if word.starts_with("./") && !may_exist_there && upload_with(submission, &path).is_none() {
                return Err(format!("there is no file {word} here, and nothing brings it to the agents"));
            }
            return Ok(None);
        }
        let mut head = Vec::new();
        match File::open(&path).and_then(|file| file.take(MAX_SCRIPT_BYTES as u64).read_to_end(&mut head)) {
            Ok(_) => {}
            Err(_) if path.is_absolute() => return Ok(None),
            Err(error) => return Err(format!("cannot read {word}: {error}")),
        }
        let is_bare_program = interpreter.is_none() && !word.contains('/');
        let script = Script { interpreter, path, rest: rest.to_owned(), head };
        // `sbatch job.sh` runs the local script, whereas a shell would search its path.
        if is_bare_program && (!script.has_shebang() || is_on_path(word)) {
            return Ok(None);
        }
        Ok(Some(script))
    }

    fn is_binary(&self) -> bool {
        self.head.starts_with(b"\x7fELF")
    }

    /// Empty for a binary program.
    fn text(&self) -> String {
        if self.is_binary() { String::new() } else { text_of(&self.head) }
    }

    fn has_shebang(&self) -> bool {
        self.text().starts_with("#!")
    }

    /// Applies the script's `#SBATCH` lines, and makes the command run an uploaded copy where the agents lack the file.
    pub(super) fn apply(&self, submission: &mut Submission, is_given: impl Fn(&str) -> bool) -> Result<(), String> {
        let text = self.text();
        let directives = Directives::parse(&text)?;
        let warnings = directives.apply(&mut submission.spec, is_given)?;
        submission.partitions = directives.options.get("partition").map(|directive| directive.value.clone());
        submission.spec.slurm_variables |= !directives.is_empty() || text.contains("SLURM_ARRAY_");
        if submission.spec.slurm_variables {
            let unset = Vec::from_iter(slurm::provide_variables(&mut submission.spec, &text));
            if !unset.is_empty() {
                let names = unset.join(", ");
                return Err(format!("the tasks would lack {names}; set each with --env, or use `mesos sbatch`"));
            }
        }
        if calls(&text, "srun") {
            return Err("there is no srun; remove that word, or use `mesos sbatch` or `mesos mpi`".to_owned());
        }
        let shown = self.path.to_string_lossy();
        submission.warnings.extend(warnings.into_iter().map(|warning| format!("{shown}: {warning}")));

        let Some(program) = self.upload(submission)? else { return Ok(()) };
        let spec = &mut submission.spec;
        if spec.name.is_empty() {
            spec.name = format!("{:.24}", self.name().replace(char::is_control, " "));
        }
        spec.command = format!("{program}{}", self.rest);
        Ok(())
    }

    /// The start of a command that runs the file which a shell word names.
    fn invocation(&self, file: &str) -> String {
        match &self.interpreter {
            Some(interpreter) => format!("{interpreter} {file}"),
            None => file.to_owned(),
        }
    }

    /// The name of the program that reads the script, without a version.
    fn language(&self) -> String {
        let text = self.text();
        let line = self.interpreter.as_deref().or_else(|| text.lines().next()?.strip_prefix("#!")).unwrap_or("sh");
        let mut names = line.split_whitespace().filter_map(|word| word.rsplit('/').next());
        let name = names.find(|name| *name != "env" && !name.starts_with('-')).unwrap_or_default();
        without_version(name).to_owned()
    }

    /// Whether it may look for modules, libraries or other files beside itself.
    fn needs_its_place(&self) -> bool {
        let text = self.text();
        self.is_binary()
            || !SHELLS.contains(&self.language().as_str())
            || ["$0", "${0", "BASH_SOURCE"].iter().any(|variable| text.contains(variable))
    }

    fn name(&self) -> String {
        self.path.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Returns what replaces the interpreter and the path in the command.
    fn upload(&self, submission: &mut Submission) -> Result<Option<String>, String> {
        let is_shared = submission.spec.wdir.is_some();
        let shown = self.path.to_string_lossy();
        let name = self.name();
        let copy = match is_shared {
            true => format!("\"$MESOS_SANDBOX\"/{}", shell_words(&[&name])),
            false => shell_words(&[format!("./{name}")]),
        };
        if let Some(number) = upload_with(submission, &self.path) {
            let upload = &mut submission.spec.uploads[number];
            if upload.kind == Kind::Directory || self.interpreter.is_some() {
                return Ok(None);
            }
            upload.kind = Kind::Executable;
            return Ok((copy != shown).then(|| self.invocation(&copy)));
        }
        if may_be_supplied(submission) {
            if self.path.is_relative() {
                let advice = format!("to run the local file, add --upload {shown} and run ./{name}");
                submission
                    .warnings
                    .push(format!("{shown} is not uploaded, since --fetch or --image may supply it; {advice}"));
            }
            return Ok(None);
        }
        // A file that runs in place finds the modules and libraries beside it.
        let is_executable = self.path.metadata().is_ok_and(|found| found.permissions().mode() & 0o111 != 0);
        let may_run_in_place = (is_shared || self.path.is_absolute())
            && (is_executable || self.interpreter.is_some())
            && converted(&self.head).is_none();
        let has_namesake = submission.spec.uploads.iter().any(|upload| upload.name == name);
        let is_installed = self.path.is_absolute() && (has_namesake || !self.is_users_own(submission));
        if may_run_in_place && (is_installed || (is_shared && self.is_binary())) {
            return Ok(None);
        }
        if !has_namesake || !self.is_uploaded(submission) {
            self.add_copy(submission).map_err(|why| format!("cannot upload it: {why}"))?;
        }
        for upload in submission.spec.uploads.iter_mut().filter(|upload| upload.name == name) {
            upload.kind = Kind::Executable;
        }
        // A shell reads its script as it goes, so even an edit after the start would reach one that runs in place.
        if !may_run_in_place || !self.needs_its_place() {
            return Ok(Some(self.invocation(&copy)));
        }
        Ok(Some(self.invocation_in_place(&copy)))
    }

    /// Runs the original if the agent has it with the text that was submitted, and otherwise the uploaded copy.
    fn invocation_in_place(&self, copy: &str) -> String {
        let path = PathBuf::from_iter(Path::new(".").join(&self.path).components());
        let original = shell_words(&[path.to_string_lossy()]);
        let test = if self.interpreter.is_some() { "-r" } else { "-x" };
        let note = shell_words(&[format!("{} has changed, so the copy that was submitted runs", path.display())]);
        let invocation = self.invocation(&format!(
            "\"$(if [ ! {test} {original} ]; then echo {copy}; elif cmp -s {original} {copy}; then echo {original}; \
             else echo {note} >&2; echo {copy}; fi)\""
        ));
        if self.language() != "python" {
            return invocation;
        }
        // The copy imports the modules that are beside the original.
        let directory = shell_words(&[path.parent().unwrap_or(&path).to_string_lossy()]);
        format!("env PYTHONPATH={directory}\"${{PYTHONPATH:+:$PYTHONPATH}}\" {invocation}")
    }

    fn is_uploaded(&self, submission: &Submission) -> bool {
        let Ok(own) = mesos_client::upload::LocalFile::open(&self.path) else { return false };
        submission.spec.uploads.contains(&own.upload)
    }

    /// Whether an absolute path is below the current directory, the home directory or that of `--wdir`.
    fn is_users_own(&self, submission: &Submission) -> bool {
        let shared = submission.spec.wdir.as_ref().map(PathBuf::from);
        let directories = [std::env::current_dir().ok(), std::env::home_dir(), shared];
        directories.iter().flatten().any(|directory| directory.parent().is_some() && self.path.starts_with(directory))
    }

    fn add_copy(&self, submission: &mut Submission) -> io::Result<()> {
        match converted(&self.head) {
            Some(text) => submission.upload_bytes(&self.name(), text.as_bytes(), 0o644),
            None => submission.upload(&self.path).map_err(io::Error::other),
        }
    }
}

/// A script without the byte-order mark and line ends of Windows.
pub(super) fn text_of(script: &[u8]) -> String {
    let line_end = if script.contains(&b'\n') { "\r\n" } else { "\r" };
    String::from_utf8_lossy(script).trim_start_matches('\u{feff}').replace(line_end, "\n")
}

/// That text, if the kernel would fail on the script's first line.
pub(super) fn converted(script: &[u8]) -> Option<String> {
    let original = str::from_utf8(script).ok().filter(|text| text.len() < MAX_SCRIPT_BYTES)?;
    let first_line = original.split('\n').next()?;
    (first_line.starts_with('\u{feff}') || first_line.contains('\r')).then(|| text_of(script))
}

/// The line number and the words of a script's commands, as far as they show without running a shell.
pub(super) fn commands(script: &str) -> Vec<(usize, Vec<&str>)> {
    let mut commands = Vec::new();
    let mut lines = (1..).zip(script.lines());
    while let Some((number, line)) = lines.next() {
        let code = line.split('#').next().unwrap_or_default();
        for command in code.split([';', '|', '&', '`']).flat_map(|part| part.split("$(")) {
            let words = command.split_whitespace().skip_while(|word| ["then", "else", "do", "if", "time"].contains(word));
            commands.push((number, words.collect()));
        }
        // A here-document is text.
        if let Some(word) =
            code.split_once("<<").and_then(|(_, rest)| rest.trim_start_matches('-').split_whitespace().next())
            && let Some(length) = lines.clone().position(|(_, line)| line.trim() == word.trim_matches(['\'', '"']))
        {
            lines.nth(length);
        }
    }
    commands
}

pub(super) fn calls(script: &str, program: &str) -> bool {
    commands(script).iter().any(|(_, words)| words.first() == Some(&program))
}

fn may_be_supplied(submission: &Submission) -> bool {
    submission.spec.image.is_some() || !submission.spec.fetch.is_empty()
}

/// The number of the upload that a path leads to in the sandbox.
fn upload_with(submission: &Submission, path: &Path) -> Option<usize> {
    let first = path.components().find(|component| *component != Component::CurDir)?;
    submission.spec.uploads.iter().position(|upload| first.as_os_str() == upload.name.as_str())
}

/// Whether a command is one program with its arguments, so that `exec` can precede it.
pub(super) fn is_simple(command: &str) -> bool {
    first_word(command).is_some_and(|(word, rest)| word != "exec" && !rest.replace(">&", "").contains([';', '&', '|', '\n']))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn calls_are_told_from_text(before in "[a-c é]{0,8}", separator in r"; |&& |\n|; then |\$\(") {
            let script = format!("echo {before}{separator}srun a");
            prop_assert!(calls(&script, "srun"));
            let quoted = format!("cat <<'END'\n{script}\nEND\necho srun # ;srun\nlast");
            prop_assert!(!calls(&quoted, "srun") && calls(&quoted, "last"));
        }

        #[test]
        fn first_word_is_that_of_a_shell(command in "[a.é/ '\"\\\\=]{0,8}") {
            if let (Some((word, _)), Some(words)) = (first_word(&command), shlex::split(&command)) {
                prop_assert_eq!(word, &words[0]);
            }
        }
    }
}
