//! Container records: one file per container, by which a restarted agent finds its processes and its exit status.
//!
//! A record has one JSON value per line and is only appended to. It is not synced, because a power loss ends the container too.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use libprocess::os::process::ProcessId;
use mesos_protocol::status::TaskStatus;
use serde::{Deserialize, Serialize};

use crate::{control::Limitation, final_usage::FinalUsage, plan::Layout};

/// Release 0.1.0 wrote version 1, which has no version field. Since version 5, each line ends with a tab and its checksum.
const VERSION: u32 = 5;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Line {
    /// Written by the agent before any process starts.
    Begun { version: Option<u32>, boot: String, sandbox: PathBuf },
    /// Since version 3. Written by the agent before it creates the cgroup.
    Planned(Box<Layout>),
    /// Since version 3. Written by the agent before it destroys the container for this reason.
    Limited(Limitation),
    /// Since version 4. Written by the agent when the GPUs of a running container change.
    Gpus(Vec<String>),
    /// Version 1 only: the executor.
    Started(ProcessId),
    /// Written by the agent before it detaches the supervisor.
    Running(Processes),
    /// Written by the supervisor.
    Exited(Exited),
}

/// Identifies the processes of a container within one boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Processes {
    pub(crate) supervisor: ProcessId,
    pub(crate) executor: ProcessId,
    /// Inodes of the container's stdout and stderr.
    pub(crate) pipes: [u64; 2],
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Exited {
    /// The executor's wait status.
    pub(crate) status: Option<i32>,
    /// An error of the executor or the supervisor.
    pub(crate) message: Option<String>,
    /// The task's terminal status update.
    pub(crate) task: Option<Box<TaskStatus>>,
    pub(crate) limitation: Option<Limitation>,
    /// Supervisors of release 0.3.0 do not write it, and its agents ignore it.
    pub(crate) usage: Option<FinalUsage>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Record {
    /// The record is from an earlier boot. Its pids are left out.
    pub(crate) rebooted: bool,
    pub(crate) sandbox: Option<PathBuf>,
    pub(crate) executor: Option<ProcessId>,
    pub(crate) processes: Option<Processes>,
    pub(crate) exited: Option<Exited>,
    pub(crate) layout: Option<Layout>,
    pub(crate) limitation: Option<Limitation>,
    /// The UUIDs of its current GPUs.
    pub(crate) gpus: Vec<String>,
}

pub(crate) fn boot_id() -> io::Result<String> {
    let path = Path::new("/proc/sys/kernel/random/boot_id");
    Ok(fs::read_to_string(path).map_err(cannot("read", path))?.trim().to_owned())
}

/// Adds the action and the path to an error.
pub(crate) fn cannot(action: &str, path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("cannot {action} {}: {error}", path.display()))
}

pub(crate) fn create(path: &Path, boot: String, sandbox: PathBuf) -> io::Result<()> {
    File::options().create_new(true).write(true).mode(0o600).open(path).map_err(cannot("create", path))?;
    append(path, &Line::Begun { version: Some(VERSION), boot, sandbox })
}

fn with_checksum(json: &str) -> String {
    format!("{json}\t{:08x}\n", crc32fast::hash(json.as_bytes()))
}

pub(crate) fn append(path: &Path, line: &Line) -> io::Result<()> {
    let bytes = with_checksum(&serde_json::to_string(line)?).into_bytes();
    File::options().append(true).open(path).and_then(|mut file| file.write_all(&bytes)).map_err(cannot("write", path))
}

/// A missing record reads as an empty one: a runtime directory is usually cleared at boot.
pub(crate) fn read(path: &Path, boot: &str) -> io::Result<Record> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Record::default()),
        bytes => bytes.and_then(|bytes| parse(&String::from_utf8_lossy(&bytes), boot)).map_err(cannot("read", path)),
    }
}

fn parse(text: &str, current_boot: &str) -> io::Result<Record> {
    let invalid = |cause: String| io::Error::new(io::ErrorKind::InvalidData, cause);
    let mut record = Record::default();
    for line in text.split_inclusive('\n') {
        // A power loss leaves zeros, but not without a reboot.
        if line.contains('\0') && record.sandbox.is_some() && !record.rebooted {
            return Err(invalid("the container record is damaged (it has zeros)".to_owned()));
        }
        // A full disk leaves half a line.
        if !line.ends_with('\n') || line.contains('\0') {
            break;
        }
        // The supervisor of an earlier release adds lines without a checksum.
        let json = match line.split_once('\t') {
            Some((json, _)) if line == with_checksum(json) => json,
            Some(_) => return Err(invalid("the container record is damaged (checksum mismatch)".to_owned())),
            None => line,
        };
        // As bytes, like the handover: each kind of reader compiles the parsers of all these types again.
        let line = serde_json::from_slice(json.as_bytes());
        match line.map_err(|error| invalid(format!("the container record is damaged ({error})")))? {
            Line::Begun { version: Some(version), .. } if version > VERSION => {
                return Err(invalid(format!("the container record has version {version}, which needs a newer agent")));
            }
            Line::Begun { boot, sandbox, .. } => (record.rebooted, record.sandbox) = (boot != current_boot, Some(sandbox)),
            Line::Started(_) | Line::Running(_) if record.rebooted => {}
            Line::Started(executor) => record.executor = Some(executor),
            Line::Running(processes) => (record.executor, record.processes) = (Some(processes.executor), Some(processes)),
            Line::Planned(layout) => (record.gpus, record.layout) = (layout.gpus.clone(), Some(*layout)),
            Line::Gpus(gpus) => record.gpus = gpus,
            Line::Limited(limitation) => record.limitation = Some(limitation),
            Line::Exited(exited) => record.exited = Some(exited),
        }
    }
    Ok(record)
}

#[cfg(test)]
mod tests {
    use super::*;

    const V1: &str = include_str!("../fixtures/record-v1");
    const V2: &str = include_str!("../fixtures/record-v2");
    const V4: &str = include_str!("../fixtures/record-v4");

    #[test]
    fn reads_every_version() {
        let executor = Some(ProcessId { pid: 7, started: 3 });
        assert_eq!(parse(V1, "boot-1").unwrap(), Record { sandbox: Some("/w/run-1".into()), executor, ..Record::default() });
        let record = parse(V2, "boot-1").unwrap();
        assert_eq!((record.executor, record.processes.unwrap().pipes), (executor, [11, 12]));
        assert_eq!(record.exited.unwrap().task.unwrap().message.unwrap(), "Command exited with status 7");
        let record = parse(V4, "boot-1").unwrap();
        let layout = record.layout.unwrap();
        assert_eq!((layout.gpus, record.gpus), (vec!["GPU-a".to_owned()], vec!["GPU-a".to_owned(), "GPU-b".to_owned()]));
        assert_eq!(layout.networks[0].ip_addresses[0].ip.as_deref(), Some("172.31.252.2"));
    }

    #[test]
    fn reads_the_optional_members_of_version_4() {
        let record = parse(include_str!("../fixtures/record-v4-pod"), "boot-1").unwrap();
        let layout = record.layout.unwrap();
        assert!(layout.takes_input() && layout.pod_files().is_some());
        assert_eq!(record.exited.unwrap().usage.unwrap().peak_bytes, 4096);
    }

    #[test]
    fn version_5_refuses_flipped_bits_and_zeros() {
        let text = include_str!("../fixtures/record-v5");
        assert_eq!(parse(text, "boot-1").unwrap(), parse(V2, "boot-1").unwrap());
        // Without its line break, the last line looks torn.
        for bit in 0..8 * (text.len() - 1) {
            let mut damaged = text.as_bytes().to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(parse(&String::from_utf8_lossy(&damaged), "boot-1").is_err(), "bit {bit}");
        }
        let zeroed = format!("{}\0\0", &text[..100]);
        assert!(parse(&zeroed, "boot-1").is_err() && parse(&zeroed, "boot-2").is_ok());
    }

    #[test]
    fn reboot_voids_pids_but_not_the_exit() {
        let record = parse(V2, "boot-2").unwrap();
        assert_eq!((record.executor, record.processes, record.exited.unwrap().status), (None, None, Some(256)));
    }

    #[test]
    fn accepts_torn_records_and_refuses_damage() {
        for end in 0..V2.len() {
            assert_eq!(parse(&V2[..end], "boot-1").unwrap().exited, None);
        }
        assert!(parse("junk\n", "boot-1").unwrap_err().to_string().contains("damaged"));
        let newer = V2.replace("\"version\":2", "\"version\":6");
        assert!(parse(&newer, "boot-1").unwrap_err().to_string().contains("newer agent"));
        crate::mutations::mutate_text(&[V1, V2], |text| parse(text, "boot-1").is_ok());
    }
}
