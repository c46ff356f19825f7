//! Lets a job's commands call the scheduler's API, through their executor.
//!
//! The executor listens on an abstract Unix socket, and passes each call on as [`ToScheduler::Call`]. The token is only in the
//! memory of the job's processes, and ends with the executor. The scheduler decides what a job may do.
//!
//! A connection has one call: the token and a [`Call`], the end of the stream, and then the [`Answer`].

use std::{
    collections::BTreeMap,
    io::{self, Read, Write},
    net::Shutdown,
    os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixListener, UnixStream},
    },
    sync::Arc,
    thread,
    time::Duration,
};

use libprocess::{os::blocking, time::secs};
use mesos_protocol::values::Blob;
use nix::{
    sys::socket::{getsockopt, sockopt::PeerCredentials},
    unistd::getuid,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use sha2::{Digest, Sha256};

use super::{
    inputs::{Inputs, MAX_IN_FLIGHT, ReadError},
    protocol::{self, ToScheduler},
};

/// The variable with `SOCKET:SECRET`.
pub const TOKEN_VARIABLE: &str = "MESOS_JOB_TOKEN";
/// The variable with an open descriptor of the executor's own program, whose directory the job's user may be unable to reach.
pub(super) const PROGRAM_VARIABLE: &str = "MESOS_JOB_PROGRAM_FD";

const MAX_CALL_BYTES: u64 = 1 << 20;
const MAX_ANSWER_BYTES: u64 = 64 << 20;
/// How long a command may hold a connection without reading or writing.
const TRANSFER_TIMEOUT: Duration = secs(5);
const SCHEDULER_TIMEOUT: Duration = secs(5);
/// It includes the wait behind the job's other commands.
const ANSWER_TIMEOUT: Duration = secs(30);

/// An HTTP request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    /// As in `GET`.
    pub method: String,
    /// Decoded.
    pub path: String,
    /// Decoded.
    pub query: BTreeMap<String, String>,
    /// It may be empty.
    pub body: Blob,
}

/// An HTTP response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    /// As in 200.
    pub status: u16,
    /// It may be empty.
    pub body: Blob,
}

/// Why a call has no answer.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// A retry will not succeed.
    #[error("the token in {TOKEN_VARIABLE} is not valid here; it works on the job's host, as its user, until the job ends")]
    InvalidToken,
    /// The scheduler may have applied the call.
    #[error("the batch scheduler does not answer; try again when it is back")]
    NoAnswer,
}

/// Makes one attempt, and blocks until it has ended.
pub fn send(token: &str, call: &Call) -> Result<Answer, CallError> {
    let (name, _secret) = token.split_once(':').ok_or(CallError::InvalidToken)?;
    let connection = SocketAddr::from_abstract_name(name).and_then(|address| UnixStream::connect_addr(&address));
    let mut stream = connection.map_err(|_| CallError::InvalidToken)?;
    // The executor refuses another user without reading, so the answer tells more than a failure to write.
    let _ = write(&mut stream, &(token, call));
    match read(&mut stream, MAX_ANSWER_BYTES, ANSWER_TIMEOUT) {
        Ok(Ok::<Blob, ReadError>(answer)) => protocol::decode(&answer).map_err(|_| CallError::NoAnswer),
        Ok(Err(ReadError::Failed(_))) => Err(CallError::InvalidToken),
        Ok(Err(ReadError::Unavailable(_))) | Err(_) => Err(CallError::NoAnswer),
    }
}

/// Serves calls until the process exits. Returns the token.
pub(super) fn listen(scheduler: &Arc<Inputs>) -> io::Result<String> {
    let mut random = [0; 48];
    std::fs::File::open("/dev/urandom")?.read_exact(&mut random)?;
    let name = format!("mesos-job-{}", hex::encode(&random[..16]));
    let token = format!("{name}:{}", hex::encode(&random[16..]));
    let listener = UnixListener::bind_addr(&SocketAddr::from_abstract_name(name)?)?;
    for _ in 0..MAX_IN_FLIGHT {
        let listener = listener.try_clone()?;
        let token = token.clone();
        let scheduler = scheduler.clone();
        thread::Builder::new().name("calls".to_owned()).spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let result = relay(&mut stream, &token, &scheduler);
                if let Err(error) = write(&mut stream, &result) {
                    tracing::debug!(%error, "a command has left before its answer");
                }
            }
        })?;
    }
    Ok(token)
}

fn relay(stream: &mut UnixStream, token: &str, scheduler: &Inputs) -> Result<Blob, ReadError> {
    let invalid = || ReadError::Failed("invalid token".to_owned());
    // Every user of the host can connect, and must not be able to occupy the threads.
    if !getsockopt(stream, PeerCredentials).is_ok_and(|peer| peer.uid() == getuid().as_raw()) {
        return Err(invalid());
    }
    let (given, call): (String, Call) =
        read(stream, MAX_CALL_BYTES, TRANSFER_TIMEOUT).map_err(|error| ReadError::Unavailable(error.to_string()))?;
    // The time to compare digests tells nothing about the token.
    if Sha256::digest(given) != Sha256::digest(token) {
        return Err(invalid());
    }
    blocking::wait(scheduler.exchange(|number| ToScheduler::Call(number, call), SCHEDULER_TIMEOUT))
}

fn read<T: DeserializeOwned>(stream: &mut UnixStream, limit: u64, timeout: Duration) -> io::Result<T> {
    stream.set_read_timeout(Some(timeout))?;
    let mut bytes = Vec::new();
    // A peer that closes with unread data resets the connection, after all that it has written.
    let end = stream.take(limit).read_to_end(&mut bytes);
    protocol::decode(&bytes).map_err(|error| end.err().unwrap_or_else(|| io::Error::other(error)))
}

fn write(stream: &mut UnixStream, message: &impl Serialize) -> io::Result<()> {
    stream.set_write_timeout(Some(TRANSFER_TIMEOUT))?;
    stream.write_all(&protocol::encode(message))?;
    stream.shutdown(Shutdown::Write)
}
