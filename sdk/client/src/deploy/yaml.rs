//! Converts a YAML definition to JSON.

use std::fmt;

use serde::de::{Deserialize, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

/// A scalar that JSON would spell differently, such as `1.10` or `007`, becomes its text. The APIs accept text where they
/// need a number, and a variable keeps its value.
pub(super) fn parse(text: &str) -> Result<Value, String> {
    let options = || serde_saphyr::options! { strict_booleans: true, with_snippet: false };
    let describe = |error| format!("invalid YAML: {}", describe(&error, text));
    let typed: Value = serde_saphyr::from_str_with_options(text, options()).map_err(describe)?;
    serde_saphyr::with_deserializer_from_str_with_options(text, options(), |reader| AsWritten(&typed).deserialize(reader))
        .map_err(describe)
}

/// The message for an error in `text`. YAML reserves the characters with which many schedules start.
pub fn describe(error: &serde_saphyr::Error, text: &str) -> String {
    if let Some(location) = error.location()
        && let Some(line) = text.lines().nth((location.line() as usize).saturating_sub(1))
        && let Some(first @ ('*' | '@')) = line.chars().nth((location.column() as usize).saturating_sub(1))
        && !names_anchor(line)
    {
        return format!("line {}: a value that starts with {first} needs quotes", location.line());
    }
    format!("{:.500}", error.render_with_formatter(&serde_saphyr::UserMessageFormatter))
}

fn names_anchor(line: &str) -> bool {
    line.split('*').skip(1).any(|rest| rest.starts_with(char::is_alphanumeric))
}

/// Reads a value again, knowing its type from the first pass.
struct AsWritten<'a>(&'a Value);

impl<'de> DeserializeSeed<'de> for AsWritten<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<Value, D::Error> {
        match self.0 {
            Value::Array(_) => reader.deserialize_seq(self),
            Value::Object(_) => reader.deserialize_map(self),
            Value::Null => Value::deserialize(reader),
            scalar => {
                let written = String::deserialize(reader)?;
                let in_json = scalar.to_string();
                Ok(if written == in_json { scalar.clone() } else { written.into() })
            }
        }
    }
}

impl<'de> Visitor<'de> for AsWritten<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list or a map")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut reader: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = reader.next_element_seed(AsWritten(&self.0[items.len()]))? {
            items.push(item);
        }
        Ok(items.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut reader: A) -> Result<Value, A::Error> {
        let mut members = Map::new();
        while let Some(name) = reader.next_key::<String>()? {
            let value = reader.next_value_seed(AsWritten(&self.0[&name]))?;
            members.insert(name, value);
        }
        Ok(members.into())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn scalars_keep_their_spelling() {
        let text = "a: &a {version: 1.10, mode: 0755, country: NO}\r\nb: {<<: *a, list: [1, 0.5, true, True, ~, '']}";
        let expected =
            json!({ "version": "1.10", "mode": "0755", "country": "NO", "list": [1, 0.5, true, "True", null, ""] });
        assert_eq!(parse(text).unwrap()["b"], expected);
    }

    #[test]
    fn unquoted_schedule_asks_for_quotes() {
        for schedule in ["*/5 * * * *", "* * * * *", "@daily"] {
            let error = parse(&format!("name: a\nschedule: {schedule}")).unwrap_err();
            assert!(error.contains("line 2") && error.contains("needs quotes"), "{error}");
        }
        assert!(!parse("env: *shared").unwrap_err().contains("quotes"));
    }

    #[test]
    fn ambiguous_files_are_refused() {
        assert!(parse("id: a\nid: b").unwrap_err().contains("line 2"));
        assert!(parse("id: a\n---\nid: b").is_err());
    }
}
