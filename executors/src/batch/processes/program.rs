//! A job's command, prepared once for all items.
//!
//! Like make, this skips the shell if the command is only a program with plain arguments. Whenever that fails, the shell runs
//! after all, so error messages, exit statuses and scripts without `#!` behave as with `sh -c`.

use std::{
    ffi::{CStr, CString},
    fs::File,
    io,
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::ffi::OsStrExt,
    },
    path::{Path, PathBuf},
};

use nix::{
    errno::Errno,
    unistd::{AccessFlags, access},
};

use super::{
    cgroup::Cgroup,
    sys::{self, Candidate, Child, Exec, Rlimit, Stack},
};

const SHELL: &CStr = c"/bin/sh";

/// Keywords and builtins of dash, bash and BusyBox. Where a program has the same name, it behaves differently.
const SHELL_WORDS: &str = ". : alias bg bind break builtin caller case cd chdir command compgen complete compopt continue \
    coproc declare dirs disown do done echo elif else enable esac eval exec exit export false fc fg fi for function getopts \
    hash help history if in jobs kill let local logout mapfile popd printf pushd pwd read readarray readonly return select \
    set shift shopt source suspend test then time times trap true type typeset ulimit umask unalias unset until wait while";

pub(super) struct Program {
    shell_arguments: Vec<CString>,
    direct: Option<Direct>,
    /// As `NAME=value`.
    environment: Vec<CString>,
    rlimits: Vec<Rlimit>,
    inherited: Option<OwnedFd>,
    null: File,
}

struct Direct {
    /// Where the program may be, in the order of `PATH`. An item can install it, so each item searches again.
    paths: Vec<PathBuf>,
    arguments: Vec<CString>,
    /// The shell's arguments for a script without `#!`, which must be the first process too, to get a warning signal.
    script_arguments: Vec<CString>,
}

impl Program {
    pub(super) fn new(
        command: &str,
        mut environment: Vec<(String, String)>,
        rlimits: Vec<Rlimit>,
        inherited: Option<OwnedFd>,
    ) -> io::Result<Program> {
        environment.retain(|(name, _)| name != "PWD");
        let search_path = crate::session::variable(&environment, "PATH");
        let direct = plain_words(command).zip(search_path).map(|(words, path)| Direct::new(&words, path));
        let command = CString::new(command).map_err(|_| io::Error::other("the command contains a NUL byte"))?;
        Ok(Program {
            shell_arguments: vec![c"sh".into(), c"-c".into(), command],
            direct: direct.transpose()?,
            environment: assignments(&environment)?,
            rlimits,
            inherited,
            null: File::open("/dev/null")?,
        })
    }

    /// Starts the command in a new process group. `variables` take precedence over the job's.
    pub(super) fn spawn(
        &self,
        variables: &[(String, String)],
        directory: &Path,
        [stdout, stderr]: [BorrowedFd<'_>; 2],
        cgroup: Option<&Cgroup>,
        stack: &mut Stack,
    ) -> io::Result<Child> {
        let own = assignments(variables)?;
        // The shell would set it.
        let pwd = CString::new([b"PWD=", directory.as_os_str().as_bytes()].concat())?;
        let is_replaced = |assignment: &CStr| {
            let after = |name: &str| assignment.to_bytes().strip_prefix(name.as_bytes());
            variables.iter().any(|(name, _)| after(name).is_some_and(|rest| rest.starts_with(b"=")))
        };
        let shared = self.environment.iter().chain([&pwd]).filter(|assignment| !is_replaced(assignment));
        let environment: Vec<&CStr> = shared.chain(&own).map(CString::as_c_str).collect();

        let direct = self.direct.as_ref().filter(|_| variables.iter().all(|(name, _)| name != "PATH"));
        let found = direct.and_then(|direct| direct.find(directory));
        let mut programs = Vec::new();
        if let Some((direct, path)) = direct.zip(found.as_deref()) {
            programs.push(Candidate { path, arguments: &direct.arguments, only_after: None });
            programs.push(Candidate { path: SHELL, arguments: &direct.script_arguments, only_after: Some(Errno::ENOEXEC) });
        }
        programs.push(Candidate { path: SHELL, arguments: &self.shell_arguments, only_after: None });
        let exec = Exec {
            programs: &programs,
            environment: &environment,
            directory: &CString::new(directory.as_os_str().as_bytes())?,
            stdio: [self.null.as_fd(), stdout, stderr],
            inherited: self.inherited.as_ref().map(AsFd::as_fd),
            rlimits: &self.rlimits,
            cgroup,
        };
        sys::spawn(&exec, stack)
    }
}

impl Direct {
    fn new(words: &[&str], search_path: &str) -> io::Result<Direct> {
        let prefixes = if words[0].contains('/') { "" } else { search_path };
        Ok(Direct {
            paths: prefixes.split(':').map(|prefix| Path::new(prefix).join(words[0])).collect(),
            arguments: words.iter().map(|word| CString::new(*word)).collect::<Result<_, _>>()?,
            script_arguments: vec![c"sh".into(), c"-c".into(), CString::new(format!("exec {}", words.join(" ")))?],
        })
    }

    /// The result may be relative to `directory`. The kernel passes it on to a script as its name.
    fn find(&self, directory: &Path) -> Option<CString> {
        let path = match &self.paths[..] {
            [only] => only,
            paths => paths.iter().find(|path| access(&directory.join(path), AccessFlags::X_OK).is_ok())?,
        };
        CString::new(path.as_os_str().as_bytes()).ok()
    }
}

/// The words of a command in which a shell would only split at spaces and run a program.
pub(super) fn plain_words(command: &str) -> Option<Vec<&str>> {
    if !command.chars().all(|character| character.is_ascii_alphanumeric() || " _-./,:+@%=".contains(character)) {
        return None;
    }
    let words: Vec<_> = command.split_ascii_whitespace().collect();
    let first = *words.first()?;
    // These two programs differ from the builtins only in `--help` and `--version`.
    let is_same_program = matches!(words[..], ["true" | "false"]);
    let is_shell_word = SHELL_WORDS.split_ascii_whitespace().any(|word| word == first) && !is_same_program;
    let needs_shell = is_shell_word || first.contains('=') || first.starts_with(['-', '+', '%']);
    (!needs_shell).then_some(words)
}

fn assignments(variables: &[(String, String)]) -> io::Result<Vec<CString>> {
    let assignment = |(name, value): &(String, String)| {
        CString::new(format!("{name}={value}"))
            .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, format!("the variable {name:?} contains a NUL byte")))
    };
    variables.iter().map(assignment).collect()
}
