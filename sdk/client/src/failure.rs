//! Command errors and their exit statuses.

use std::fmt;

/// An error that ends a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The exit status.
    pub code: u8,
    /// A message for stderr; empty if already reported.
    pub why: String,
}

impl Failure {
    /// With exit status 1.
    pub fn new(why: impl fmt::Display) -> Failure {
        Failure { code: 1, why: why.to_string() }
    }

    /// With this exit status.
    pub fn with_code(self, code: u8) -> Failure {
        Failure { code, ..self }
    }

    /// A failure without a message: stdout was closed, or the error was already reported.
    pub fn silent(code: u8) -> Failure {
        Failure { code, why: String::new() }
    }
}

impl From<String> for Failure {
    fn from(why: String) -> Failure {
        Failure { code: 1, why }
    }
}

impl From<libprocess::Exit> for Failure {
    fn from(exit: libprocess::Exit) -> Failure {
        match exit {
            libprocess::Exit::Failed(why) => Failure::new(why),
            other => Failure::new(other),
        }
    }
}
