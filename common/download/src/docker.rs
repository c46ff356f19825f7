//! Classifies the failures of the `docker` client, for the agent and the Docker executor.

use std::io;

/// An object that the engine does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missing {
    Container,
    Image,
}

impl Missing {
    /// Reads an error of [`run`](mesos_os::subprocess::run). Only the client's stderr has the cause, not its exit code.
    pub fn of(error: &io::Error) -> Option<Missing> {
        let stderr = error.to_string();
        if stderr.contains("No such container") {
            Some(Missing::Container)
        } else if stderr.contains("No such image") {
            Some(Missing::Image)
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_objects_differ_from_a_missing_engine() {
        for (stderr, missing) in [
            ("Error response from daemon: No such container: mesos-1", Some(Missing::Container)),
            ("Error: No such image: alpine:3", Some(Missing::Image)),
            ("No such file or directory", None),
        ] {
            assert_eq!(Missing::of(&io::Error::other(stderr)), missing);
        }
    }
}
