//! Copies a volume to another host, for the move of a service's instance. The command executors of two tasks do that on
//! [request](crate::command::requests), so they have the tasks' user, and need no tool in their image.
//!
//! The *sender* compares each block with the *receiver's* copy, and sends only those that differ. So a first pass can run beside
//! the program, and the program has to stop only for a short second one.

mod connection;
mod protocol;
mod receiver;
mod sender;
#[cfg(test)]
mod tests;
mod writer;

use std::{io, path::PathBuf};

use libprocess::os::blocking;
use serde::{Deserialize, Serialize};

/// A volume has this file from before the first byte of a copy until that copy is sealed. No program may start on it.
pub const INCOMPLETE_FILE: &str = ".incomplete-copy";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct VolumeCopy {
    /// Relative to the sandbox.
    pub volume: String,
    pub action: Action,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Accepts copies until the task ends. It replies with a [`Listening`].
    Listen { host: String, port: u16 },
    /// Makes the receiver's volume equal to this one. Only a final pass needs a volume that nothing changes, and verifies the copy.
    Send { to: Endpoint, is_final: bool },
    /// Stops accepting copies, and lets programs use the volume.
    Seal,
    /// Does nothing, and so only ends the pass in progress.
    Cancel,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Listening {
    At(Endpoint),
    /// The volume has data that is no incomplete copy.
    InUse,
}

/// How to reach a receiver.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Endpoint {
    pub host: String,
    pub port: u16,
    /// The receiver's own, in PEM.
    pub certificate: String,
    /// Admits the sender.
    pub token: String,
}

impl std::fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// An executor has one task, and so one volume.
static RECEIVER: receiver::Receiver = receiver::Receiver::new();

impl VolumeCopy {
    /// Returns the reply's output.
    pub(crate) async fn run(self, sandbox: PathBuf) -> io::Result<String> {
        let volume = sandbox.join(self.volume);
        match self.action {
            Action::Listen { host, port } => {
                let listening = blocking::run(move || RECEIVER.listen(volume.canonicalize()?, host, port)).await?;
                return Ok(serde_json::to_string(&listening)?);
            }
            Action::Send { to, is_final } => {
                let (connection, _closes_when_dropped) = blocking::run(move || connection::connect(&to)).await?;
                blocking::run(move || sender::send(&volume.canonicalize()?, connection, is_final)).await?;
            }
            Action::Seal => blocking::run(move || RECEIVER.seal(&volume)).await?,
            Action::Cancel => {}
        }
        Ok(String::new())
    }
}
