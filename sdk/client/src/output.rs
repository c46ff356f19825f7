//! Command output. A closed stdout exits with 141, as SIGPIPE would.

use std::{
    cell::RefCell,
    io::{self, ErrorKind, Write},
    os::fd::AsFd,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use libprocess::{Actor, Context, Exit, Reply, os::output::Output};
use nix::{
    errno::Errno,
    poll::{PollFd, PollFlags, PollTimeout, poll},
};
use serde_json::Value;

use crate::{
    failure::Failure,
    table::{self, Table},
};

/// The exit status of a program whose reader has gone: 128 and the number of SIGPIPE.
pub const READER_GONE: u8 = 141;

thread_local! {
    static CAPTURED: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Returns the lines that a command would have printed on this thread, and its result.
pub fn capture<T>(command: impl FnOnce() -> T) -> (String, T) {
    CAPTURED.set(Some(String::new()));
    let result = command();
    (CAPTURED.take().unwrap_or_default(), result)
}

/// Prints text and a line end.
pub fn line(text: impl AsRef<str>) -> Result<(), Failure> {
    let text = text.as_ref();
    if let Some(captured) = CAPTURED.take() {
        CAPTURED.set(Some(captured + text + "\n"));
        return Ok(());
    }
    let mut stdout = io::stdout().lock();
    stdout.write_all(text.as_bytes()).and_then(|()| stdout.write_all(b"\n")).and_then(|()| stdout.flush()).map_err(gone)
}

/// Prints a value as JSON over several lines.
pub fn json(value: &Value) -> Result<(), Failure> {
    line(format!("{value:#}"))
}

pub fn gone(error: io::Error) -> Failure {
    match error.kind() {
        ErrorKind::BrokenPipe => Failure::silent(READER_GONE),
        _ => Failure::new(format!("cannot write to stdout: {error}")),
    }
}

/// Calls `on` once nobody reads our stdout any more, even if nothing is written then. Never for files.
pub fn watch_reader(on: impl FnOnce() + Send + 'static) -> Result<(), Failure> {
    let wait = move || {
        let stdout = io::stdout();
        // Request no events: errors and hangups are always reported.
        let mut watched = [PollFd::new(stdout.as_fd(), PollFlags::empty())];
        loop {
            match poll(&mut watched, PollTimeout::NONE) {
                Err(Errno::EINTR) => {}
                Ok(_) if watched[0].revents().is_none_or(|events| events.is_empty()) => {}
                Ok(_) => return on(),
                // It is noticed with the next byte that is written.
                Err(error) => return tracing::debug!(%error, "the reader of stdout is not watched"),
            }
        }
    };
    let thread = std::thread::Builder::new().name("reader".into()).spawn(wait);
    thread.map(drop).map_err(|error| Failure::new(format!("cannot start a thread: {error}")))
}

/// One of the two outputs of this program.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stream {
    /// Standard output.
    Out,
    /// Standard error.
    Err,
}

impl Stream {
    /// Writes and flushes.
    pub fn write(self, bytes: &[u8]) -> Result<(), Failure> {
        let to: &mut dyn Write = if self == Stream::Err { &mut io::stderr() } else { &mut io::stdout() };
        to.write_all(bytes).and_then(|()| to.flush()).map_err(gone)
    }

    /// The name of the file in a sandbox that holds it.
    pub fn file(self) -> &'static str {
        match self {
            Stream::Out => "stdout",
            Stream::Err => "stderr",
        }
    }
}

/// A flag that cancels the printers' pending writes.
#[derive(Clone, Debug, Default)]
pub struct GivenUp(Arc<AtomicBool>);

impl GivenUp {
    /// From now on writing fails instead of waiting for a reader.
    pub fn give_up(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Writes to one output on a thread that may block, so a slow reader delays only the callers that wait for it. Never blocks
/// in a write, so it can exit while its reader is stalled.
pub struct Printer {
    stream: Stream,
    output: Output,
    given_up: GivenUp,
}

pub enum Print {
    /// Bytes of a task; answered when they are written, with false if the reader has gone.
    Bytes(Vec<u8>, Reply<bool>),
    /// A line of the program's own.
    Line(Arc<str>),
    /// Replies once all earlier output is written.
    Flush(Reply<()>),
}

impl std::fmt::Debug for Print {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Print::Bytes(bytes, _) => write!(f, "Bytes({})", bytes.len()),
            Print::Line(line) => write!(f, "Line({line:?})"),
            Print::Flush(_) => f.write_str("Flush"),
        }
    }
}

impl Actor for Printer {
    type Args = (Stream, GivenUp);
    type Message = Print;

    async fn start((stream, given_up): (Stream, GivenUp), _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let output = match stream {
            Stream::Out => Output::new(io::stdout()),
            Stream::Err => Output::new(io::stderr()),
        };
        Ok(Printer { stream, output: output?, given_up })
    }

    async fn handle(&mut self, message: Print, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Print::Bytes(bytes, reply) => reply.send(self.write(&bytes).is_ok()),
            Print::Line(line) => drop(self.write(format!("{line}\n").as_bytes())),
            Print::Flush(reply) => reply.send(()),
        }
        Ok(())
    }
}

/// Reports errors such as a full disk. Like other programs, stays silent about a closed pipe or a cancelled write.
fn report_write_error(error: &io::Error) {
    if !matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::TimedOut) {
        // Standard error may be of no use either.
        let _ = writeln!(io::stderr(), "mesos: standard output cannot be written: {error}");
    }
}

impl Printer {
    fn write(&self, bytes: &[u8]) -> io::Result<()> {
        let is_wanted = || !self.given_up.0.load(Ordering::Relaxed);
        let written = self.output.write_while(bytes, is_wanted);
        if self.stream == Stream::Out { written.inspect_err(report_write_error) } else { written }
    }
}

/// Prints a value as JSON or as a table. Prints `nothing` for a table without rows.
pub fn show(as_json: bool, value: &Value, table: impl FnOnce() -> Table, nothing: &str) -> Result<(), Failure> {
    if as_json {
        return json(value);
    }
    let table = table();
    match table.is_empty() {
        true => line(nothing),
        false => line(table.text(table::colours())),
    }
}

/// Says on stderr what went wrong.
pub fn complain(why: &str, as_json: bool) {
    mesos_daemon::print_error("mesos", why, as_json);
}
