//! Reads JSON definitions as people write them, with errors that name the line or the path.
//!
//! Plain `#[derive(Deserialize)]` types then accept numbers and booleans in quotes, numbers and booleans for strings, `2.0`
//! for an integer, `null` for an absent field, and enum variants in any case. Serde bypasses these conversions inside
//! `flatten`, `tag` and `untagged`.

mod access;
pub(crate) mod members;
mod reader;

use serde::de::DeserializeOwned;
use serde_json::Value;

#[doc(hidden)]
pub use self::members::{Members, Unknown, nearest};
use self::reader::{Mode, Reader};

/// Why a document was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// It is not JSON. The text names the line.
    #[error("invalid JSON: {0}")]
    Syntax(String),
    /// A value has the wrong type or is out of range.
    #[error("{path}: {message}")]
    Value {
        /// Its place in Marathon's notation, such as `/container/volumes(0)/mode`.
        path: String,
        /// The cause.
        message: String,
    },
}

impl Error {
    /// An error found by the caller's own validation.
    pub fn at(path: impl Into<String>, message: impl ToString) -> Error {
        Error::Value { path: path.into(), message: message.to_string() }
    }
}

/// [`parse`], then [`from_value`].
pub fn from_slice<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    from_value(&parse(bytes)?)
}

/// Parses UTF-8, or UTF-16 with a byte-order mark.
pub fn parse(bytes: &[u8]) -> Result<Value, Error> {
    serde_json::from_str(&text(bytes)?).map_err(|error| Error::Syntax(error.to_string()))
}

/// Decodes a file as `parse` does, without its byte-order mark.
#[doc(hidden)]
pub fn text(bytes: &[u8]) -> Result<String, Error> {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = bytes.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16(&units).map_err(|_| Error::Syntax("malformed UTF-16; save the file as UTF-8".into()))
    };
    let text = match bytes {
        [0xff, 0xfe, ..] => utf16(u16::from_le_bytes)?,
        [0xfe, 0xff, ..] => utf16(u16::from_be_bytes)?,
        _ => str::from_utf8(bytes).map(str::to_owned).map_err(|error| {
            let line = bytes[..error.valid_up_to()].split(|byte| *byte == b'\n').count();
            Error::Syntax(format!("line {line} is not UTF-8; save the file as UTF-8"))
        })?,
    };
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

/// Converts a parsed document leniently.
pub fn from_value<T: DeserializeOwned>(value: &Value) -> Result<T, Error> {
    deserialize(value, Mode::Lenient(None))
}

/// Reads what a program has written, without conversions. Unlike with `serde_json`, `T` is not compiled for a second
/// deserializer. Members come in the order of their names, and integers have at most 64 bits.
#[doc(hidden)]
pub fn exact_from_slice<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    exact_from_value(&parse(bytes)?)
}

/// See [`exact_from_slice`].
#[doc(hidden)]
pub fn exact_from_value<T: DeserializeOwned>(value: &Value) -> Result<T, Error> {
    deserialize(value, Mode::Exact)
}

fn deserialize<T: DeserializeOwned>(value: &Value, mode: Mode<'_>) -> Result<T, Error> {
    T::deserialize(Reader { value, mode }).map_err(access::Error::at_root)
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, time::Duration};

    use proptest::prelude::*;
    use serde::{Deserialize, Serialize};

    use super::*;

    #[derive(Debug, Default, PartialEq, Deserialize)]
    #[serde(default)]
    struct App {
        cpus: f64,
        ports: Vec<u16>,
        shell: Option<bool>,
        label: String,
        mode: Option<Mode>,
        children: Vec<App>,
    }

    #[derive(Debug, PartialEq, Deserialize)]
    enum Mode {
        Host,
    }

    #[test]
    fn accepts_real_world_forms() {
        let text = r#"{"cpus":"0.5","ports":["80",2.0],"shell":"False","label":7,"mode":"HOST","children":null,"x":1}"#;
        let (ports, label) = (vec![80, 2], "7".to_owned());
        let app = Ok(App { cpus: 0.5, ports, shell: Some(false), label, mode: Some(Mode::Host), children: Vec::new() });
        let text = format!("\u{feff}\r\n{text}");
        assert_eq!(from_slice(text.as_bytes()), app);
        assert_eq!(from_slice(&text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()), app);
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    enum Stored {
        Unit,
        Numbers(u64, i64, f64),
        Named { text: Option<String>, time: Duration },
        List(Vec<Stored>),
        Map(BTreeMap<i32, Option<Stored>>),
    }

    fn stored() -> impl Strategy<Value = Stored> {
        let leaf = prop_oneof![
            Just(Stored::Unit),
            (any::<u64>(), any::<i64>(), -1e20..1e20).prop_map(|(a, b, c)| Stored::Numbers(a, b, c)),
            any::<(Option<String>, Duration)>().prop_map(|(text, time)| Stored::Named { text, time }),
        ];
        leaf.prop_recursive(3, 20, 4, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..4).prop_map(Stored::List),
                prop::collection::btree_map(any::<i32>(), prop::option::of(inner), 0..4).prop_map(Stored::Map),
            ]
        })
    }

    proptest! {
        #[test]
        fn exact_mode_agrees_with_serde_json(value in stored()) {
            let bytes = serde_json::to_vec(&value).unwrap();
            prop_assert_eq!(exact_from_slice::<Stored>(&bytes).unwrap(), serde_json::from_slice(&bytes).unwrap());
        }
    }

    #[test]
    fn exact_mode_converts_nothing() {
        for member in [r#""cpus":"1""#, r#""ports":[2.0]"#, r#""label":7"#, r#""mode":"HOST""#, r#""children":null"#] {
            assert!(exact_from_slice::<App>(format!("{{{member}}}").as_bytes()).is_err(), "{member}");
        }
    }

    #[test]
    fn errors_name_the_place() {
        for (text, error) in [
            ("{\n\"cpus\": 1,\n}", "invalid JSON: trailing comma at line 3 column 1"),
            (r#"{"cpus":"NaN"}"#, r#"/cpus: expected a number, found "NaN""#),
            (r#"{"children":[{"ports":[1,2.5]}]}"#, "/children(0)/ports(1): expected an integer from 0 to 65535, found 2.5"),
            (r#"{"mode":"x"}"#, r#"/mode: expected one of Host, found "x""#),
            ("[1]", "/: expected an object, found an array"),
        ] {
            assert_eq!(from_slice::<App>(text.as_bytes()).unwrap_err().to_string(), error);
        }
    }
}
