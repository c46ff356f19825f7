//! How to start a framework that a command has not found.

use std::sync::OnceLock;

/// What the program knows of its built-in frameworks, by name.
pub struct Advice {
    /// The command that runs one, unless that is `mesos start NAME`.
    pub own_command: fn(&str) -> Option<String>,
    pub runs_locally: fn(&str) -> bool,
}

static ADVICE: OnceLock<Advice> = OnceLock::new();

impl Advice {
    /// The program calls this once, before it reads its command line.
    pub fn install(self) {
        ADVICE.get_or_init(|| self);
    }
}

/// The command that runs the framework `name`, which need not be built in.
pub(crate) fn start_command(name: &str) -> String {
    ADVICE.get().and_then(|advice| (advice.own_command)(name)).unwrap_or_else(|| format!("mesos start {name}"))
}

/// Whether `mesos local --with` can run the framework.
pub(crate) fn runs_locally(name: &str) -> bool {
    ADVICE.get().is_some_and(|advice| (advice.runs_locally)(name))
}
