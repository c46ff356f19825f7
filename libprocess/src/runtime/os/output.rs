//! Non-blocking writes to outputs that can stall, such as a stopped terminal or a full pipe.

use std::{
    io,
    os::fd::{AsFd, AsRawFd, OwnedFd},
};

use nix::{
    errno::Errno,
    fcntl::{OFlag, open},
    poll::{PollFd, PollFlags, poll},
    sys::stat::{Mode, SFlag, fstat},
    unistd::write,
};
use parking_lot::Mutex;

/// Bytes that any writable output accepts without blocking: one page of a pipe.
const SPACE: usize = 4096;

/// Interval at which a stalled writer checks for cancellation, in milliseconds.
const LOOK_EVERY_MS: u8 = 100;

/// Serialises poll and write. Stdout and stderr may share a pipe, and one writer must not use up the capacity that the other
/// saw.
static WRITING: Mutex<()> = Mutex::new(());

/// An output that can be written without blocking.
#[derive(Debug)]
pub struct Output(OwnedFd);

impl Output {
    /// Wraps stdout, stderr or another descriptor.
    ///
    /// # Errors
    /// The process is out of file descriptors.
    pub fn new(output: impl AsFd) -> io::Result<Output> {
        let output = output.as_fd();
        let kind = fstat(output).map_or(SFlag::empty(), |stat| SFlag::from_bits_truncate(stat.st_mode) & SFlag::S_IFMT);
        // Reopen the file, so that non-blocking mode does not affect other users of the pipe or terminal.
        let path = format!("/proc/self/fd/{}", output.as_raw_fd());
        let flags = OFlag::O_WRONLY | OFlag::O_NONBLOCK | OFlag::O_NOCTTY | OFlag::O_CLOEXEC;
        if (kind == SFlag::S_IFIFO || kind == SFlag::S_IFCHR)
            && let Ok(own) = open(path.as_str(), flags, Mode::empty())
        {
            return Ok(Output(own));
        }
        output.try_clone_to_owned().map(Output)
    }

    /// Writes as much as possible without blocking, and returns the count.
    ///
    /// # Errors
    /// The reader has gone, or the disk is full.
    pub fn offer(&self, bytes: &[u8]) -> io::Result<usize> {
        let _one_at_a_time = WRITING.lock();
        if !self.has_capacity(0)? {
            return Ok(0);
        }
        match write(&self.0, &bytes[..bytes.len().min(SPACE)]) {
            Err(Errno::EINTR | Errno::EAGAIN) => Ok(0),
            written => Ok(written?),
        }
    }

    /// Writes everything, waiting for the reader while `is_wanted` returns true.
    ///
    /// # Errors
    /// See [`Output::offer`]. Returns [`TimedOut`](io::ErrorKind::TimedOut) when cancelled.
    pub fn write_while(&self, mut bytes: &[u8], is_wanted: impl Fn() -> bool) -> io::Result<()> {
        while !bytes.is_empty() {
            if !is_wanted() {
                return Err(io::ErrorKind::TimedOut.into());
            }
            match self.offer(bytes)? {
                0 => drop(self.has_capacity(LOOK_EVERY_MS)?),
                taken => bytes = &bytes[taken..],
            }
        }
        Ok(())
    }

    fn has_capacity(&self, within_ms: u8) -> io::Result<bool> {
        match poll(&mut [PollFd::new(self.0.as_fd(), PollFlags::POLLOUT)], within_ms) {
            Err(Errno::EINTR) => Ok(false),
            ready => Ok(ready? > 0),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::Read,
        os::unix::net::UnixStream,
        sync::atomic::{AtomicBool, Ordering},
        thread,
    };

    use super::*;

    #[test]
    fn writers_to_one_pipe_that_nobody_reads_can_all_be_called_off() {
        for _ in 0..50 {
            let (mut reader, writer) = io::pipe().unwrap();
            let wanted = AtomicBool::new(true);
            thread::scope(|scope| {
                let writes = || Output::new(&writer)?.write_while(&[7; 300_000], || wanted.load(Ordering::Relaxed));
                let (one, other) = (scope.spawn(writes), scope.spawn(writes));
                // Both writers make progress while the pipe is read.
                reader.read_exact(&mut [0; 100_000]).unwrap();
                wanted.store(false, Ordering::Relaxed);
                for ended in [one.join().unwrap(), other.join().unwrap()] {
                    assert_eq!(ended.unwrap_err().kind(), io::ErrorKind::TimedOut);
                }
            });
        }
    }

    #[test]
    fn all_arrives_as_slowly_as_it_is_read_and_a_reader_that_has_gone_is_told() {
        let (mut reader, writer) = UnixStream::pair().unwrap();
        let sent: Vec<u8> = (0..1_000_000u32).map(|n| n as u8).collect();
        let read = thread::spawn(move || {
            let mut read = vec![0; 1_000_000];
            reader.read_exact(&mut read).map(|()| read)
        });
        let writer = Output::new(&writer).unwrap();
        writer.write_while(&sent, || true).unwrap();
        assert!(read.join().unwrap().unwrap() == sent);
        assert_eq!(writer.write_while(&sent, || true).unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    }

    #[test]
    fn a_terminal_that_nobody_reads_holds_nobody_up() {
        let terminal = nix::pty::openpty(None, None).unwrap();
        let output = Output::new(&terminal.slave).unwrap();
        let mut taken = 0;
        while let count @ 1.. = output.offer(&[b'x'; 4000]).unwrap() {
            taken += count;
        }
        assert!((1..1 << 20).contains(&taken), "{taken}");
    }
}
