//! The protocol between the agent and `supervise`, over the socket on the latter's stdin: JSON values with a four-byte
//! length prefix.

use std::io::{self, Read, Write};

use mesos_protocol::ids::ContainerId;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    launcher::Credential,
    plan::Plan,
    record::{Exited, Processes},
};

/// Version of [`Handover`] and all that follows on the socket.
pub(crate) const VERSION: u32 = 6;

/// A byte from the agent: the container is recorded, and keeps running when the socket closes.
pub(crate) const DETACH: u8 = b'D';

/// A byte from the agent: destroy the container.
pub(crate) const DESTROY: u8 = b'K';

/// Longest value, in bytes: environments may be large.
pub(crate) const LENGTH_MAX: usize = 8 << 20;

/// The first and only value from the agent. A session's three standard streams follow, then [`DETACH`] and [`DESTROY`].
#[derive(Serialize, Deserialize)]
pub(crate) struct Handover {
    pub(crate) version: u32,
    /// The container record, to which the supervisor appends the exit status.
    pub(crate) record: std::path::PathBuf,
    /// See `sockets.rs`.
    pub(crate) sockets: std::path::PathBuf,
    /// The container's id, if its executor may run nested containers.
    pub(crate) nests_as: Option<ContainerId>,
    pub(crate) plan: Plan,
    pub(crate) program: Program,
}

/// What a container's first process runs.
#[derive(Serialize, Deserialize)]
pub(crate) enum Program {
    /// A built-in executor. It needs no exec, so it works in any image.
    BuiltIn { environment: Vec<(String, String)>, credential: Credential },
    /// With `graceful`, SIGTERM reaches all processes, and the container then lasts until all have exited.
    Exec { path: String, arguments: Vec<String>, graceful: bool },
    /// See `forward.rs`.
    Forward { port: u16 },
}

/// What `supervise` tells the agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Report {
    /// The executor runs.
    Started(Processes),
    /// The executor could not be started, for this reason; nothing else follows.
    Failed(String),
    /// The executor has exited, and its process tree was killed.
    Exited(Exited),
}

/// One value with its length before it.
pub(crate) fn frame(value: &impl Serialize) -> io::Result<Vec<u8>> {
    let body = serde_json::to_vec(value).map_err(io::Error::other)?;
    if body.len() > LENGTH_MAX {
        return Err(io::Error::other(format!(
            "the container configuration has {} bytes, and the limit is {LENGTH_MAX}",
            body.len()
        )));
    }
    let mut bytes = Vec::with_capacity(4 + body.len());
    bytes.extend((body.len() as u32).to_be_bytes());
    bytes.extend(body);
    Ok(bytes)
}

/// Decodes the length prefix.
pub(crate) fn length(head: [u8; 4]) -> io::Result<usize> {
    let length = u32::from_be_bytes(head) as usize;
    if length > LENGTH_MAX {
        let why = format!("a value of {length} bytes was announced, at most {LENGTH_MAX} are allowed");
        return Err(io::Error::new(io::ErrorKind::InvalidData, why));
    }
    Ok(length)
}

/// The value in these bytes.
pub(crate) fn value<T: DeserializeOwned>(body: &[u8]) -> io::Result<T> {
    serde_json::from_slice(body).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

pub(crate) fn write(to: &mut impl Write, what: &impl Serialize) -> io::Result<()> {
    to.write_all(&frame(what)?)
}

pub(crate) fn read<T: DeserializeOwned>(from: &mut impl Read) -> io::Result<T> {
    let mut head = [0; 4];
    from.read_exact(&mut head)?;
    let mut body = vec![0; length(head)?];
    from.read_exact(&mut body)?;
    let read = value(&body);
    // A credential may be among the bytes.
    body.fill(0);
    std::hint::black_box(&body);
    read
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutations;

    #[test]
    fn what_is_written_is_read() {
        let report = Report::Failed("no such user".into());
        let bytes = frame(&report).unwrap();
        assert_eq!(read::<Report>(&mut bytes.as_slice()).unwrap(), report);
        for end in 0..bytes.len() {
            assert!(read::<Report>(&mut &bytes[..end]).is_err());
        }
    }

    #[test]
    fn mutated_orders_are_read_or_refused() {
        let orders = r#"{"version":4,"record":"/r","sockets":"/s",
            "program":{"BuiltIn":{"environment":[["PATH","/bin"]],"credential":[1,2,3]}},
            "plan":{"layout":{"sandbox":"/w/run-1","user":{"name":"www","uid":33,"gid":33,"groups":[33,7],"home":"/srv"}}}}"#;
        mutations::mutate(&[orders], |bytes| value::<Handover>(bytes).is_ok());
    }

    #[test]
    fn mutated_reports_are_read_or_refused() {
        let corpus = [
            r#"{"Started":{"supervisor":{"pid":6,"started":3},"executor":{"pid":7,"started":3},"pipes":[1,2]}}"#,
            r#"{"Failed":"there is no such program"}"#,
            r#"{"Exited":{"status":256}}"#,
            r#"{"Exited":{"status":9,"message":"process 7 is left"}}"#,
        ];
        mutations::mutate(&corpus, |bytes| {
            let Ok(report) = value::<Report>(bytes) else { return false };
            assert_eq!(read::<Report>(&mut frame(&report).unwrap().as_slice()).unwrap(), report);
            true
        });
    }

    #[test]
    fn an_announced_length_beyond_the_bound_is_refused_before_it_is_reserved() {
        let error = read::<Report>(&mut [0xff_u8; 4].as_slice()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    }
}
