//! The output formats of `squeue` and `sinfo`.

use mesos_client::{failure::Failure, output, table::printable};

const MAX_WIDTH: usize = 10_000;
/// For `--Format`.
const DEFAULT_WIDTH: usize = 20;

pub(super) struct Field<R> {
    /// For `--format`. A space stands for none.
    pub(super) letter: char,
    /// For `--Format`.
    pub(super) name: &'static str,
    pub(super) heading: &'static str,
    pub(super) value: fn(&R) -> String,
}

pub(super) const fn field<R>(letter: char, name: &'static str, heading: &'static str, value: fn(&R) -> String) -> Field<R> {
    Field { letter, name, heading, value }
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum FormatError {
    #[error("the field {field:.40} is not supported; use one of {known}")]
    UnknownField { field: String, known: String },
    #[error("a field is at most 10,000 characters wide")]
    TooWide,
}

impl From<FormatError> for Failure {
    fn from(error: FormatError) -> Failure {
        Failure::new(error)
    }
}

struct Column<R: 'static> {
    field: &'static Field<R>,
    /// With 0, a value is neither cut nor padded.
    width: usize,
    is_right_aligned: bool,
    suffix: String,
}

pub(super) struct Format<R: 'static> {
    prefix: String,
    columns: Vec<Column<R>>,
}

/// Reads `[.][WIDTH]`. Returns whether there is a dot, the width, and the rest.
fn split_size(text: &str) -> Result<(bool, usize, &str), FormatError> {
    let sized = text.strip_prefix('.').unwrap_or(text);
    let (digits, rest) = sized.split_at(sized.find(|c: char| !c.is_ascii_digit()).unwrap_or(sized.len()));
    Ok((text.starts_with('.'), parse_width(digits)?, rest))
}

/// Reads digits, which may be none.
pub(super) fn parse_width(digits: &str) -> Result<usize, FormatError> {
    format!("0{digits}").parse().ok().filter(|width| *width <= MAX_WIDTH).ok_or(FormatError::TooWide)
}

pub(super) fn aligned(text: &str, width: usize, is_right_aligned: bool) -> String {
    match width {
        0 => text.to_owned(),
        _ if is_right_aligned => format!("{text:>width$.width$}"),
        _ => format!("{text:<width$.width$}"),
    }
}

impl<R> Format<R> {
    /// Reads `%[[.]WIDTH]LETTER` among other text.
    pub(super) fn short(text: &str, fields: &'static [Field<R>]) -> Result<Format<R>, FormatError> {
        let lettered = || fields.iter().filter(|field| field.letter != ' ');
        let mut parts = text.split('%');
        let mut format = Format { prefix: parts.next().unwrap_or_default().to_owned(), columns: Vec::new() };
        for part in parts {
            let (is_right_aligned, width, rest) = split_size(part)?;
            let field = lettered().find(|field| rest.starts_with(field.letter) && !rest.starts_with("all"));
            let field = field.ok_or_else(|| FormatError::UnknownField {
                field: format!("%{}", rest.split(|c: char| !c.is_alphabetic()).next().unwrap_or_default()),
                known: Vec::from_iter(lettered().map(|field| format!("%{}", field.letter))).join(" "),
            })?;
            format.columns.push(Column { field, width, is_right_aligned, suffix: rest[1..].to_owned() });
        }
        Ok(format)
    }

    /// Reads `NAME[:[.][WIDTH][SUFFIX]]`, separated by commas.
    pub(super) fn long(text: &str, fields: &'static [Field<R>]) -> Result<Format<R>, FormatError> {
        let mut format = Format { prefix: String::new(), columns: Vec::new() };
        for part in text.split(',') {
            let (name, (is_right_aligned, width, suffix)) = match part.split_once(':') {
                Some((name, size)) => (name, split_size(size)?),
                None => (part, (false, DEFAULT_WIDTH, "")),
            };
            let named = || fields.iter().filter(|field| !field.name.is_empty());
            let field =
                named().find(|field| field.name.eq_ignore_ascii_case(name)).ok_or_else(|| FormatError::UnknownField {
                    field: name.to_owned(),
                    known: Vec::from_iter(named().map(|field| field.name)).join(", "),
                })?;
            format.columns.push(Column { field, width, is_right_aligned, suffix: suffix.to_owned() });
        }
        Ok(format)
    }

    pub(super) fn fields(&self) -> impl Iterator<Item = &'static Field<R>> {
        self.columns.iter().map(|column| column.field)
    }

    fn line(&self, text_of: impl Fn(&Field<R>) -> String) -> String {
        let mut line = self.prefix.clone();
        for Column { field, width, is_right_aligned, suffix } in &self.columns {
            line += &aligned(&printable(&text_of(field)), *width, *is_right_aligned);
            line += suffix;
        }
        line
    }

    pub(super) fn print(&self, rows: &[R], has_heading: bool) -> Result<(), Failure> {
        if has_heading {
            output::line(self.line(|field| field.heading.to_owned()))?;
        }
        rows.iter().try_for_each(|row| output::line(self.line(|field| (field.value)(row))))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const FIELDS: &[Field<String>] = &[field('j', "Name", "NAME", String::clone)];

    proptest! {
        #[test]
        fn both_syntaxes_give_the_same_line(value in "[a-zé]{0,12}", dot in "\\.?", width in 1..20usize, suffix in "[ |é]{0,2}") {
            let short = Format::short(&format!("%{dot}{width}j{suffix}"), FIELDS).unwrap().line(|_| value.clone());
            let long = Format::long(&format!("name:{dot}{width}{suffix}"), FIELDS).unwrap().line(|_| value.clone());
            prop_assert_eq!(short.chars().count(), width + suffix.chars().count());
            prop_assert!(value.starts_with(short.strip_suffix(&suffix).unwrap().trim()));
            prop_assert_eq!(short, long);
        }

        #[test]
        fn other_text_is_kept_or_refused(text in "[%.0-9jxé ]{0,12}") {
            if let Ok(format) = Format::short(&text, FIELDS) {
                prop_assert_eq!(format.columns.len(), text.matches('%').count());
            }
        }
    }
}
