//! Reads a program's output pipe on a thread.
//!
//! While a program splices from a socket to a pipe, the kernel keeps the pipe locked until the socket has data. A read then
//! blocks despite `O_NONBLOCK`, and no signal interrupts it. `poll` does not take that lock.

use std::{
    fs::File,
    io::{self, Read, Write},
    os::{
        fd::{AsFd, BorrowedFd},
        unix::net::UnixStream,
    },
    sync::{
        Arc,
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    thread,
};

use nix::{
    fcntl::{FcntlArg, fcntl},
    poll::{PollFd, PollFlags, poll},
};

/// For output that is not a pipe.
const READ_MAX: usize = 1 << 20;

/// A new read is awaited for this long, which keeps stdout and stderr in order in a pod's log.
const READ_MILLIS: u16 = 100;

pub struct Reader {
    pub file: Arc<File>,
    /// It starts with the first output, so a silent container has none.
    worker: Option<Worker>,
}

struct Worker {
    requests: SyncSender<Arc<File>>,
    /// One byte announces a result.
    socket: UnixStream,
    results: Receiver<io::Result<Vec<u8>>>,
    is_reading: bool,
}

impl Reader {
    pub fn new(file: File) -> Reader {
        Reader { file: Arc::new(file), worker: None }
    }

    /// Closes the pipe, and keeps the thread for the next one.
    pub fn switch_to(&mut self, next: File) {
        self.worker.take_if(|worker| worker.is_reading);
        let file = std::mem::replace(&mut self.file, Arc::new(next));
        // Closing takes the pipe's lock too, which only a remaining writer can hold.
        if has_writer(&file) {
            let _ = thread::Builder::new().spawn(move || drop(file));
        }
    }

    /// It becomes readable when [`read`](Self::read) has something to do.
    pub fn pollable(&self) -> BorrowedFd<'_> {
        match &self.worker {
            Some(worker) if worker.is_reading => worker.socket.as_fd(),
            _ => self.file.as_fd(),
        }
    }

    /// Waits for the read in progress. Returns false if there is none, or if it has not ended in time.
    pub fn await_result(&self, millis: u16) -> bool {
        self.worker.as_ref().is_some_and(|worker| worker.is_reading && is_readable(&worker.socket, millis))
    }

    /// Returns the pipe's content. If the read takes long, a later call returns its result.
    pub fn read(&mut self) -> io::Result<Vec<u8>> {
        if !is_readable(self.pollable(), 0) {
            return Ok(Vec::new());
        }
        if self.worker.is_none() {
            self.worker = Worker::start().ok();
        }
        // At the limit of processes, a read that may block is better than none.
        let Some(worker) = &mut self.worker else { return read_available(&self.file) };
        if !worker.is_reading {
            worker.requests.send(self.file.clone()).map_err(io::Error::other)?;
            worker.is_reading = true;
        }
        if !is_readable(&worker.socket, READ_MILLIS) {
            return Ok(Vec::new());
        }
        worker.is_reading = false;
        worker.socket.read_exact(&mut [0])?;
        worker.results.recv().map_err(io::Error::other)?
    }
}

impl Worker {
    fn start() -> io::Result<Worker> {
        let (socket, mut theirs) = UnixStream::pair()?;
        let (requests, files) = sync_channel::<Arc<File>>(1);
        let (sender, results) = sync_channel(1);
        thread::Builder::new().spawn(move || -> io::Result<()> {
            for file in files {
                sender.send(read_available(&file)).map_err(io::Error::other)?;
                theirs.write_all(&[0])?;
            }
            Ok(())
        })?;
        Ok(Worker { requests, socket, results, is_reading: false })
    }
}

fn has_writer(pipe: &File) -> bool {
    // Without any flag, only a hang-up is reported.
    poll(&mut [PollFd::new(pipe.as_fd(), PollFlags::empty())], 0u16) != Ok(1)
}

fn is_readable(fd: impl AsFd, millis: u16) -> bool {
    poll(&mut [PollFd::new(fd.as_fd(), PollFlags::POLLIN)], millis) == Ok(1)
}

/// It never reads an empty pipe, whose lock would hold back the data that has been read already.
fn read_available(mut file: &File) -> io::Result<Vec<u8>> {
    // This covers all earlier writes. Reading on would let a task run ahead of a full disk.
    let capacity = fcntl(file, FcntlArg::F_GETPIPE_SZ).map_or(READ_MAX, |bytes| bytes as usize);
    let mut data = Vec::new();
    let mut buffer = [0; 16 << 10];
    while data.len() < capacity && is_readable(file, 0) {
        match file.read(&mut buffer) {
            Ok(length @ 1..) => data.extend(&buffer[..length]),
            Err(error) if data.is_empty() && error.kind() != io::ErrorKind::WouldBlock => return Err(error),
            _ => break,
        }
    }
    Ok(data)
}
