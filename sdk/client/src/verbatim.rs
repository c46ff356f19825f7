//! A typed reply that `--json` prints as it came.

use std::ops::Deref;

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{DeserializeOwned, Error},
};
use serde_json::Value;

/// Reads as a `T`, and serializes with the members that `T` lacks too.
#[derive(Clone)]
pub struct Verbatim<T> {
    typed: T,
    pub json: Value,
}

impl<T> Deref for Verbatim<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.typed
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Verbatim<T> {
    fn deserialize<D: Deserializer<'de>>(reader: D) -> Result<Self, D::Error> {
        let json = Value::deserialize(reader)?;
        Ok(Verbatim { typed: mesos_driver::json::exact_from_value(&json).map_err(D::Error::custom)?, json })
    }
}

impl<T> Serialize for Verbatim<T> {
    fn serialize<S: Serializer>(&self, writer: S) -> Result<S::Ok, S::Error> {
        self.json.serialize(writer)
    }
}
