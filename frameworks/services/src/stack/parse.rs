//! Reads a stack file, with errors that name the line.

use serde_json::Value;
use serde_saphyr::Error;

use super::{StackFile, compose};

/// The largest stack file.
pub const MAX_SOURCE_BYTES: usize = 128 << 10;

impl StackFile {
    /// Parses YAML, which includes JSON.
    ///
    /// # Errors
    /// The line and the cause.
    pub fn parse(source: &str) -> Result<StackFile, String> {
        if source.len() > MAX_SOURCE_BYTES {
            return Err("the stack file is larger than 128 KiB; move its data into a file to fetch".to_owned());
        }
        // Aliases can multiply a file's size.
        let options = || {
            serde_saphyr::options! {
                strict_booleans: true,
                with_snippet: false,
                budget: serde_saphyr::budget! { max_nodes: 50_000, max_depth: 32, max_total_scalar_bytes: 4 * MAX_SOURCE_BYTES },
            }
        };
        serde_saphyr::from_str_with_options(source, options()).map_err(|error| {
            let document = serde_saphyr::from_str_with_options(source, options()).unwrap_or_default();
            compose::explain(&document).unwrap_or_else(|| describe(&error, source))
        })
    }
}

fn describe(error: &Error, source: &str) -> String {
    match error.original_error() {
        Error::SerdeUnknownField { field, expected, location } => {
            format!("line {}: unknown member {field:.60?}{}", location.line(), suggestion(field, expected.iter().copied()))
        }
        _ => mesos_client::deploy::describe_yaml_error(error, source),
    }
}

/// `; did you mean "NAME"?` with the nearest of `known`, or else their list.
pub(crate) fn suggestion<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    let known: Vec<&str> = known.into_iter().filter(|known| !known.starts_with('$')).collect();
    match mesos_driver::json::nearest(name, &known) {
        Some(nearest) => format!("; did you mean {nearest:?}?"),
        None if known.is_empty() => String::new(),
        None => format!("; use one of {:.600}", known.join(", ")),
    }
}

/// The JSON Schema of stack files.
pub fn schema() -> Value {
    schemars::schema_for!(StackFile).to_value()
}
