//! Tells whether the user has given a command a standard input, which must then reach its tasks or be refused.
//!
//! That input may belong to a loop around the command, as in `while read`, so nothing here consumes it.

use std::{
    fs::{self, File, Metadata},
    io::{self, Seek},
    os::{
        fd::AsFd,
        unix::fs::{FileTypeExt, MetadataExt},
    },
};

use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::ioctl_fionread,
};

/// Opening it gives a file a new offset, which leaves that of the caller alone.
pub const PATH: &str = "/dev/stdin";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stdin {
    /// A terminal, a device, or an input that has ended.
    Empty,
    /// A file of which nothing has been read. The tasks get it.
    File,
    /// A pipe with data that was set up for this command.
    Pipe,
    /// An input that may be the caller's. The tasks must not take it for an empty one.
    Shared { has_data: bool },
}

impl Stdin {
    pub fn inspect() -> Stdin {
        // A closed input has nothing to pass on.
        Stdin::try_inspect().unwrap_or(Stdin::Empty)
    }

    /// Whether it has data that was redirected to this very command, and not inherited from a script.
    pub fn is_redirected() -> bool {
        match Stdin::inspect() {
            Stdin::Pipe => true,
            Stdin::File => fs::metadata(PATH).is_ok_and(|file| !may_be_parents(&file)),
            Stdin::Empty | Stdin::Shared { .. } => false,
        }
    }

    fn try_inspect() -> io::Result<Stdin> {
        let mut input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
        let metadata = input.metadata()?;
        if metadata.is_file() {
            return Ok(match input.stream_position()? {
                position if position >= metadata.len() => Stdin::Empty,
                0 => Stdin::File,
                _ => Stdin::Shared { has_data: true },
            });
        }
        if !metadata.file_type().is_fifo() {
            return Ok(Stdin::Empty);
        }
        // A pipe is ready if it has data or has ended. Data that comes after this call is still counted below.
        let is_ready = poll(&mut [PollFd::new(&input, PollFlags::IN)], Some(&Timespec { tv_sec: 0, tv_nsec: 0 }))? > 0;
        Ok(match ioctl_fionread(&input)? {
            0 if is_ready => Stdin::Empty,
            0 => Stdin::Shared { has_data: false },
            _ if may_be_parents(&metadata) => Stdin::Shared { has_data: true },
            _ => Stdin::Pipe,
        })
    }
}

/// The shell that runs a loop has the loop's input as its own.
fn may_be_parents(input: &Metadata) -> bool {
    match fs::metadata(format!("/proc/{}/fd/0", std::os::unix::process::parent_id())) {
        Ok(parents) => (parents.dev(), parents.ino()) == (input.dev(), input.ino()),
        Err(_) => true,
    }
}
