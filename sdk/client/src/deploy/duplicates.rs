//! Finds a member that a JSON object has twice. A parser would keep only one of the values.

use std::{collections::BTreeSet, fmt};

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};

/// The error names the member and its line.
pub(super) fn check(json: &str) -> Result<(), serde_json::Error> {
    serde_json::from_str::<Unique>(json).map(drop)
}

/// Any value whose objects have each member once.
struct Unique;

impl<'de> Deserialize<'de> for Unique {
    fn deserialize<D: Deserializer<'de>>(reader: D) -> Result<Unique, D::Error> {
        reader.deserialize_any(Unique)
    }
}

impl<'de> Visitor<'de> for Unique {
    type Value = Unique;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E: Error>(self) -> Result<Unique, E> {
        Ok(Unique)
    }

    fn visit_bool<E: Error>(self, _: bool) -> Result<Unique, E> {
        Ok(Unique)
    }

    fn visit_i64<E: Error>(self, _: i64) -> Result<Unique, E> {
        Ok(Unique)
    }

    fn visit_u64<E: Error>(self, _: u64) -> Result<Unique, E> {
        Ok(Unique)
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<Unique, E> {
        Ok(Unique)
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<Unique, E> {
        Ok(Unique)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut reader: A) -> Result<Unique, A::Error> {
        while reader.next_element::<Unique>()?.is_some() {}
        Ok(Unique)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut reader: A) -> Result<Unique, A::Error> {
        let mut names = BTreeSet::new();
        while let Some(name) = reader.next_key::<String>()? {
            if let Some(name) = names.replace(name) {
                return Err(A::Error::custom(format_args!("remove one of the two members {name:?}; the second is")));
            }
            reader.next_value::<Unique>()?;
        }
        Ok(Unique)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_may_repeat_only_in_another_object() {
        check(r#"{"id": "a", "env": {"id": null}, "ports": [{"id": 1.5}, {"id": -1}, {"id": true}, 80]}"#).unwrap();
        for json in ["{\"mem\": 1,\n\"mem\": 1}", "{\"apps\": [{\"mem\": 1, \"id\": \"a\",\n\"m\\u0065m\": 2}]}"] {
            let error = check(json).unwrap_err().to_string();
            assert!(error.starts_with("remove one of the two members \"mem\"; the second is at line 2"), "{error}");
        }
    }
}
