//! A line of progress on stderr, which is redrawn in place.

use std::io::{self, IsTerminal, Write};

const BAR_WIDTH: u64 = 20;

/// Dropping it erases the line.
pub struct StatusLine {
    drawn: String,
}

impl StatusLine {
    /// `None` unless stderr is a terminal that can redraw a line.
    pub fn on_terminal() -> Option<StatusLine> {
        let is_terminal = io::stderr().is_terminal() && std::env::var_os("TERM").is_none_or(|name| name != "dumb");
        is_terminal.then(|| StatusLine { drawn: String::new() })
    }

    pub fn draw(&mut self, text: &str) {
        // A line that wraps could not be redrawn.
        let size = rustix::termios::tcgetwinsize(io::stderr()).ok().filter(|size| size.ws_col > 0);
        let width = size.map_or(80, |size| usize::from(size.ws_col));
        let line: String = text.chars().take(width - 1).collect();
        if line != self.drawn {
            let _ = io::stderr().write_all(format!("\r{line}\u{1b}[K").as_bytes());
            self.drawn = line;
        }
    }
}

impl Drop for StatusLine {
    fn drop(&mut self) {
        self.draw("");
    }
}

pub fn bar(done: u64, total: u64) -> String {
    let filled = (done * BAR_WIDTH / total.max(1)).min(BAR_WIDTH);
    format!("[{}{}]", "#".repeat(filled as usize), "-".repeat((BAR_WIDTH - filled) as usize))
}
