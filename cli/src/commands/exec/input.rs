//! Forwards standard input and the terminal's size to a session.

use std::io::{self, IsTerminal};

use libprocess::os::{process::Signal, signals};
use mesos_client::session::{Session, forward_input};
use mesos_http::session::{resize, stdin};
use ratatui::crossterm::terminal;

use crate::failure::Failure;

/// Rows and columns of the local terminal.
pub(super) fn window() -> Option<(u16, u16)> {
    terminal::window_size().ok().map(|size| (size.rows, size.columns))
}

/// Restores the terminal's mode when it is dropped, or when a signal ends the program.
pub(crate) struct Terminal(());

impl Terminal {
    /// Must be called before any thread starts.
    pub(crate) fn hold_back_signals() -> Result<(), Failure> {
        signals::block(&[Signal::SIGWINCH]).map_err(failed)?;
        crate::signals::hold_back()
    }

    /// For a command that has held the signals back, and handles them itself.
    pub(crate) fn new() -> Terminal {
        Terminal(())
    }

    /// Must be called before any thread starts.
    pub(super) fn prepare() -> Result<Terminal, Failure> {
        Terminal::hold_back_signals()?;
        crate::signals::watch(|signal| {
            drop(Terminal(()));
            std::process::exit(crate::signals::exit_code(signal).into());
        })?;
        Ok(Terminal(()))
    }

    pub(super) fn forward(&self, session: &Session, interactive: bool, tty: bool) -> Result<(), Failure> {
        let queue = session.input_queue().map_err(failed)?;
        if tty {
            let queue = queue.clone();
            signals::watch(&[Signal::SIGWINCH], move |_| drop(queue.send(resize(window())))).map_err(failed)?;
        }
        if interactive && tty && io::stdin().is_terminal() {
            terminal::enable_raw_mode().map_err(failed)?;
        }
        if interactive {
            forward_input(io::stdin(), queue).map_err(failed)?;
        } else if !tty {
            let _ = queue.send(stdin(&[]));
        }
        Ok(())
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
