//! Emulates a terminal, so that the browser gets styled text instead of control sequences.

use std::num::NonZeroU16;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use vt100::{Cell, Color, Parser};

const ESCAPE: u8 = 0x1b;
/// Aborts a control sequence, and has no effect outside of one.
const CANCEL: u8 = 0x18;

const DIGITS_MAX: usize = 3;
const SEQUENCE_MAX: usize = 64 << 10;

/// The size of a terminal, read from `[rows, columns]`.
#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "(u16, u16)")]
pub(super) struct Size {
    rows: NonZeroU16,
    columns: NonZeroU16,
}

impl TryFrom<(u16, u16)> for Size {
    type Error = &'static str;

    fn try_from((rows, columns): (u16, u16)) -> Result<Size, &'static str> {
        let rows = NonZeroU16::new(rows).filter(|rows| (5..=100).contains(&rows.get()));
        let columns = NonZeroU16::new(columns).filter(|columns| (20..=300).contains(&columns.get()));
        match (rows, columns) {
            (Some(rows), Some(columns)) => Ok(Size { rows, columns }),
            _ => Err("a terminal must have 5 to 100 rows and 20 to 300 columns"),
        }
    }
}

impl Size {
    pub(super) fn window(self) -> (u16, u16) {
        (self.rows.get(), self.columns.get())
    }
}

pub(super) struct Screen {
    parser: Parser,
    limiter: Limiter,
}

impl Screen {
    pub(super) fn new(size: Size) -> Screen {
        Screen { parser: Parser::new(size.rows, size.columns, 0), limiter: Limiter::default() }
    }

    pub(super) fn process(&mut self, size: Size, output: &[u8]) {
        if self.parser.screen().size() != (size.rows, size.columns) {
            self.parser.screen_mut().set_size(size.rows, size.columns);
        }
        self.parser.process(&self.limiter.apply(output));
    }

    /// Each line is a list of `[text, style]`. The modes tell the browser how to encode its input.
    pub(super) fn to_json(&self) -> Value {
        let screen = self.parser.screen();
        json!({
            "lines": Vec::from_iter((0..screen.size().0.get()).map(|row| self.line(row))),
            "application_cursor": screen.application_cursor(),
            "bracketed_paste": screen.bracketed_paste(),
        })
    }

    fn line(&self, row: u16) -> Vec<(String, Style)> {
        let screen = self.parser.screen();
        let mut runs: Vec<(String, Style)> = Vec::new();
        for column in 0..screen.size().1.get() {
            let Some(cell) = screen.cell(row, column).filter(|cell| !cell.is_wide_continuation()) else { continue };
            let style = Style::of(cell, !screen.hide_cursor() && screen.cursor_position() == (row, column));
            let text = if cell.has_contents() { cell.contents() } else { " " };
            match runs.last_mut() {
                Some((run, previous)) if *previous == style => run.push_str(text),
                _ => runs.push((text.to_owned(), style)),
            }
        }
        if let Some((run, _)) = runs.last_mut().filter(|(_, style)| *style == Style::default()) {
            run.truncate(run.trim_end().len());
        }
        runs
    }
}

#[derive(Default, PartialEq, Serialize)]
struct Style {
    foreground: Value,
    background: Value,
    flags: Vec<&'static str>,
}

impl Style {
    fn of(cell: &Cell, has_cursor: bool) -> Style {
        let colour = |colour| match colour {
            Color::Default => Value::Null,
            Color::Idx(index) => json!(index),
            Color::Rgb(red, green, blue) => json!([red, green, blue]),
        };
        let flags = [
            ("bold", cell.bold()),
            ("italic", cell.italic()),
            ("underline", cell.underline()),
            ("inverse", cell.inverse()),
            ("cursor", has_cursor),
        ];
        let flags = flags.into_iter().filter(|(_, is_set)| *is_set).map(|(name, _)| name).collect();
        Style { foreground: colour(cell.fgcolor()), background: colour(cell.bgcolor()), flags }
    }
}

/// Bounds what a task's output can cost. The emulator buffers an unterminated sequence without limit, and its time is
/// quadratic in a count such as that of `ESC [ 65535 @`.
#[derive(Default)]
struct Limiter {
    state: State,
    since_escape: usize,
}

#[derive(Clone, Copy, Default)]
enum State {
    #[default]
    Text,
    Escape,
    /// In the parameters of `ESC [`, after this many digits of a number.
    Parameter(usize),
}

impl Limiter {
    fn apply(&mut self, output: &[u8]) -> Vec<u8> {
        let mut limited = Vec::with_capacity(output.len());
        for &byte in output {
            self.state = match (self.state, byte) {
                (_, ESCAPE) => State::Escape,
                (State::Escape, b'[') | (State::Parameter(_), b';' | b':') => State::Parameter(0),
                (State::Parameter(DIGITS_MAX), b'0'..=b'9') => continue,
                (State::Parameter(digits), b'0'..=b'9') => State::Parameter(digits + 1),
                // This includes `?`, whose numbers are modes and not counts.
                (_, b' '..=b'~') => State::Text,
                (state, _) => state,
            };
            self.since_escape = if byte == ESCAPE { 0 } else { self.since_escape + 1 };
            // Where possible, not inside a character.
            if (self.since_escape >= SEQUENCE_MAX && byte.is_ascii()) || self.since_escape >= 2 * SEQUENCE_MAX {
                limited.push(CANCEL);
                self.since_escape = 0;
            }
            limited.push(byte);
        }
        limited
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn an_unterminated_sequence_is_cancelled() {
        let size = Size::try_from((5, 20)).unwrap();
        let mut screen = Screen::new(size);
        screen.process(size, format!("\x1b]0;{}\r\nvisible", "x".repeat(SEQUENCE_MAX)).as_bytes());
        assert_eq!(screen.line(1)[0].0, "visible");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn ordinary_output_is_unchanged(
            output in "([ -~é\r\n]{0,9}|\x1b\\[([0-9]{1,3};){0,4}[mH@]|\x1b\\[\\?[0-9]{4}h|\x1b7[0-9]{5}){0,20}",
            chunk in 1..9usize,
        ) {
            let mut limiter = Limiter::default();
            let limited = Vec::from_iter(output.as_bytes().chunks(chunk).flat_map(|part| limiter.apply(part)));
            prop_assert_eq!(limited, output.as_bytes());
        }

        #[test]
        fn counts_are_cut(before in any::<Vec<u8>>(), sequence in "\x1b[\x00\x7f]?\\[([0-9][\x00\n\x7fé]?){4,9}@") {
            let mut limiter = Limiter::default();
            limiter.apply(&before);
            let limited = sequence.bytes().flat_map(|byte| limiter.apply(&[byte]));
            prop_assert_eq!(limited.filter(u8::is_ascii_digit).count(), DIGITS_MAX);
        }
    }
}
