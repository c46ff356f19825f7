//! Forwards standard input and the terminal's size to a session.

use std::{
    io::{self, IsTerminal, Read},
    sync::mpsc::{self, SyncSender},
    thread,
    time::Duration,
};

use libprocess::os::{blocking, process::Signal, signals};
use mesos_http::internal::session::{input, resize, stdin};
use mesos_v1::agent::ProcessIo;
use ratatui::crossterm::terminal;

use super::Session;
use crate::failure::Failure;

/// The command may leave its input unread for any time.
const INPUT_TIMEOUT: Duration = Duration::from_hours(365 * 24);

const CHUNK: usize = 64 << 10;

/// Chunks that are queued, and then sent in one request.
const BATCH: usize = 8;

/// Rows and columns of the local terminal.
pub(super) fn window() -> Option<(u16, u16)> {
    terminal::window_size().ok().map(|size| (size.rows, size.columns))
}

/// Restores the terminal's mode when it is dropped, or when a signal ends the program.
pub(super) struct Terminal(());

impl Terminal {
    /// Must be called before any thread starts.
    pub(super) fn prepare() -> Result<Terminal, Failure> {
        signals::block(&[Signal::SIGWINCH]).map_err(failed)?;
        crate::signals::hold_back()?;
        crate::signals::watch(|signal| {
            drop(Terminal(()));
            std::process::exit(crate::signals::exit_code(signal).into());
        })?;
        Ok(Terminal(()))
    }

    pub(super) fn forward(&self, session: &Session, interactive: bool, tty: bool) -> Result<(), Failure> {
        let (queue, queued) = mpsc::sync_channel(BATCH);
        if tty {
            let queue = queue.clone();
            signals::watch(&[Signal::SIGWINCH], move |_| drop(queue.send(resize(window())))).map_err(failed)?;
        }
        if interactive && tty && io::stdin().is_terminal() {
            terminal::enable_raw_mode().map_err(failed)?;
        }
        if interactive {
            thread::Builder::new().spawn(move || read_stdin(&queue)).map_err(failed)?;
        } else if !tty {
            let _ = queue.send(stdin(&[]));
        }
        let session = session.clone();
        // After a failure, the output stream reports what happened to the session.
        let send_all = move || {
            while let Ok(first) = queued.recv()
                && send(&session, [first].into_iter().chain(queued.try_iter().take(BATCH))).is_ok()
            {}
        };
        thread::Builder::new().spawn(send_all).map(drop).map_err(failed)
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = terminal::disable_raw_mode();
    }
}

fn failed(error: io::Error) -> Failure {
    Failure::new(format!("cannot forward input: {error}"))
}

fn read_stdin(queue: &SyncSender<ProcessIo>) {
    let mut buffer = vec![0; CHUNK];
    loop {
        let length = match io::stdin().read(&mut buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            read => read.unwrap_or(0),
        };
        if queue.send(stdin(&buffer[..length])).is_err() || length == 0 {
            return;
        }
    }
}

fn send(session: &Session, batch: impl Iterator<Item = ProcessIo>) -> Result<(), Failure> {
    blocking::wait(session.post(input(&session.id, batch), INPUT_TIMEOUT)).map(drop)
}
