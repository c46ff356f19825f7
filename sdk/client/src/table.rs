//! Plain tables, and colours where they help and only on a terminal.

use std::io::IsTerminal;

/// Replaces what is cut from a cell.
pub const ELLIPSIS: char = '…';
const GAP: &str = "  ";
/// The length of an IPv4 address with its port. Longer cells are shortened first.
const LONG_CELL: usize = 21;
const MIN_WIDTH: usize = 8;

/// A table with a head: columns as wide as their widest cell, numbers to the right.
pub struct Table {
    head: Vec<&'static str>,
    rows: Vec<Vec<String>>,
}

impl Table {
    /// A column whose name starts with `>` is aligned to the right. One that ends with `?` is left out on a narrow terminal.
    pub fn new(head: &[&'static str]) -> Table {
        Table { head: head.to_vec(), rows: Vec::new() }
    }

    /// Adds a row. Control characters in its cells become spaces.
    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        self.rows.push(cells.into_iter().map(|cell| printable(&cell)).collect());
    }

    /// Whether there is no row.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The table without a final line end, fitted to the terminal if stdout is one. `colours` paints states.
    pub fn text(&self, colours: bool) -> String {
        self.text_within(terminal_size().map_or(usize::MAX, |(columns, _)| columns), colours)
    }

    fn text_within(&self, limit: usize, colours: bool) -> String {
        let head = Vec::from_iter(self.head.iter().map(|name| name.trim_matches(['>', '?']).to_owned()));
        let columns = self.fit(&head, limit);
        let line = |cells: &Vec<String>| {
            let padded = columns.iter().filter_map(|&(at, width)| {
                let cell = shorten(cells.get(at)?, width);
                let padding = " ".repeat(width - cell.chars().count());
                let cell = if colours { paint(&cell) } else { cell };
                Some(match (self.head[at].starts_with('>'), columns.last() == Some(&(at, width))) {
                    (true, _) => padding + &cell,
                    (false, true) => cell,
                    (false, false) => cell + &padding,
                })
            });
            Vec::from_iter(padded).join(GAP)
        };
        Vec::from_iter(std::iter::once(&head).chain(&self.rows).map(line)).join("\n")
    }

    /// The index and width of each column that is shown.
    fn fit(&self, head: &[String], limit: usize) -> Vec<(usize, usize)> {
        let full = Vec::from_iter((0..head.len()).map(|at| {
            let cells = self.rows.iter().filter_map(|row| row.get(at)).chain([&head[at]]);
            cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
        }));
        let fits = |columns: &[(usize, usize)]| {
            columns.iter().map(|(_, width)| width + GAP.len()).sum::<usize>().saturating_sub(GAP.len()) <= limit
        };
        let mut columns = Vec::from_iter(full.iter().map(|width| limit.min(*width)).enumerate());
        if !fits(&Vec::from_iter(columns.iter().map(|&(at, width)| (at, width.min(LONG_CELL))))) {
            columns.retain(|(at, _)| !self.head[*at].ends_with('?'));
        }
        // States and addresses are shortened last, and numbers never.
        for longer_than in [LONG_CELL, 0] {
            while !fits(&columns) {
                let flexible = columns.iter_mut().filter(|(at, width)| {
                    full[*at] > longer_than && *width > head[*at].len().max(MIN_WIDTH) && !self.head[*at].starts_with('>')
                });
                // The first column identifies a row, so it gets twice the space.
                let Some((_, width)) = flexible.max_by_key(|(at, width)| if *at == 0 { *width / 2 } else { *width }) else {
                    break;
                };
                *width -= 1;
            }
        }
        columns
    }
}

/// Cuts a sentence at its end, and an id in its middle, because ids often differ only at the end.
pub fn shorten(text: &str, width: usize) -> String {
    let length = text.chars().count();
    if length <= width {
        return text.to_owned();
    }
    let end = if text.contains(' ') { 0 } else { width / 2 };
    text.chars().take(width - end - 1).chain([ELLIPSIS]).chain(text.chars().skip(length - end)).collect()
}

/// The columns and rows of stdout, if it is a terminal that knows them.
pub fn terminal_size() -> Option<(usize, usize)> {
    let size = rustix::termios::tcgetwinsize(std::io::stdout()).ok().filter(|size| size.ws_col > 0)?;
    Some((size.ws_col.into(), size.ws_row.into()))
}

/// Text on one line, without the control characters that a terminal would act on.
pub fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// Whether stdout is a terminal that wants colours.
pub fn colours() -> bool {
    std::env::var_os("NO_COLOR").is_none() && std::io::stdout().is_terminal()
}

/// Colours known state names and leaves other words unchanged.
pub fn paint(word: &str) -> String {
    let colour = match word {
        "TASK_RUNNING" | "TASK_FINISHED" | "active" => 32,
        "TASK_STAGING" | "TASK_STARTING" | "TASK_KILLING" | "TASK_UNREACHABLE" => 33,
        "TASK_FAILED" | "TASK_LOST" | "TASK_ERROR" | "TASK_DROPPED" | "TASK_GONE" | "inactive" => 31,
        _ => return word.to_owned(),
    };
    format!("\u{1b}[{colour}m{word}\u{1b}[0m")
}

/// A span of time in the largest unit that leaves two digits.
pub fn since(seconds: f64) -> String {
    match seconds as u64 {
        0..120 => format!("{seconds:.0} s"),
        120..7200 => format!("{:.0} min", seconds / 60.0),
        _ => format!("{:.0} h", seconds / 3600.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell_and_numbers_stand_right() {
        let mut table = Table::new(&["ID", ">CPUS", "STATE"]);
        table.row(["a".to_owned(), "0.1".to_owned(), "TASK_RUNNING".to_owned()]);
        table.row(["longer".to_owned(), "16".to_owned(), "TASK_LOST".to_owned()]);
        assert_eq!(table.text(false), "ID      CPUS  STATE\na        0.1  TASK_RUNNING\nlonger    16  TASK_LOST");
    }

    #[test]
    fn narrow_terminal_shortens_ids_and_drops_optional_columns() {
        let mut table = Table::new(&["ID", "STATE", ">MEM_USED?"]);
        table.row(["web.0123456789abcdef0123.7", "TASK_RUNNING", "12"].map(String::from));
        assert_eq!(table.text_within(46, false).lines().nth(1), Some("web.012345…bcdef0123.7  TASK_RUNNING        12"));
        assert_eq!(table.text_within(24, false), "ID          STATE\nweb.…123.7  TASK_RUNNING");
        assert_eq!(table.text_within(1, false), "…  …\n…  …");
    }

    #[test]
    fn cells_carry_no_control_characters() {
        let mut table = Table::new(&["NAME"]);
        table.row(["a\u{1b}[2J\nb\u{9b}c".to_owned()]);
        assert_eq!(table.text(true), "NAME\na [2J b c");
    }

    #[test]
    fn colours_do_not_move_columns() {
        let mut table = Table::new(&["STATE", "ID"]);
        table.row(["TASK_LOST".to_owned(), "a".to_owned()]);
        assert_eq!(table.text(true), "STATE      ID\n\u{1b}[31mTASK_LOST\u{1b}[0m  a");
    }
}
