//! Thrift's JSON protocol, which the `thrift` crate lacks.
//!
//! | Thrift | JSON |
//! |---|---|
//! | message | `[1, name, kind, sequence, struct]` |
//! | struct | `{"id": {"type": value}, …}` |
//! | list, set | `["type", size, element, …]` |
//! | map | `["key type", "value type", size, {key: value, …}]` |
//! | bool | `0` or `1` |
//!
//! Aurora's API has no binary values, no UUIDs and only strings as keys, so the others are refused.

mod reader;
mod writer;

pub(crate) use self::{reader::Reader, writer::Writer};
use super::{TType, invalid};

const VERSION: i32 = 1;

const TYPES: [(TType, &str); 11] = [
    (TType::Bool, "tf"),
    (TType::I08, "i8"),
    (TType::I16, "i16"),
    (TType::I32, "i32"),
    (TType::I64, "i64"),
    (TType::Double, "dbl"),
    (TType::String, "str"),
    (TType::Struct, "rec"),
    (TType::Map, "map"),
    (TType::Set, "set"),
    (TType::List, "lst"),
];

fn unsupported<T>(kind: &str) -> thrift::Result<T> {
    Err(invalid(format!("the type {kind:.20} is not supported")))
}
