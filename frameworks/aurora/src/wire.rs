//! Thrift values: how they are read and written in any protocol.
//!
//! No declared type contains itself and unknown fields are refused, so the declarations bound the nesting of a request.

pub(crate) mod json;
mod macros;
pub(crate) mod message;

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
pub(crate) use thrift::protocol::{TInputProtocol as Input, TOutputProtocol as Output, TType};
use thrift::{
    ProtocolErrorKind,
    protocol::{TFieldIdentifier, TListIdentifier, TMapIdentifier, TSetIdentifier, TStructIdentifier},
};

pub(crate) use self::macros::{enums, structs, unions};

/// The most elements of a list, set or map in a request.
const MAX_ELEMENTS: i32 = 10_000;

/// A value with a Thrift encoding.
pub(crate) trait Wire: Sized {
    const TYPE: TType;

    fn read(input: &mut dyn Input) -> thrift::Result<Self>;

    fn write(&self, output: &mut dyn Output) -> thrift::Result<()>;

    /// False for an optional field without a value.
    fn is_set(&self) -> bool {
        true
    }
}

pub(crate) fn invalid(why: impl Into<String>) -> thrift::Error {
    thrift::new_protocol_error(ProtocolErrorKind::InvalidData, why)
}

/// The cause of an error. Its `Display` gives only the kind.
pub(crate) fn describe(error: thrift::Error) -> String {
    match error {
        thrift::Error::Protocol(error) => error.message,
        thrift::Error::Transport(error) => error.message,
        other => other.to_string(),
    }
}

/// Reads a struct. `read_field` returns false for an id that it does not know.
pub(crate) fn read_struct(
    name: &str,
    input: &mut dyn Input,
    mut read_field: impl FnMut(i16, TType, &mut dyn Input) -> thrift::Result<bool>,
) -> thrift::Result<()> {
    input.read_struct_begin()?;
    loop {
        let field = input.read_field_begin()?;
        if field.field_type == TType::Stop {
            return input.read_struct_end();
        }
        let id = field.id.unwrap_or_default();
        if !read_field(id, field.field_type, input)? {
            return Err(invalid(format!("field {id} of {name} is not supported; use the API of Aurora 0.22")));
        }
        input.read_field_end()?;
    }
}

pub(crate) fn read_field<T: Wire>(name: &str, found: TType, input: &mut dyn Input) -> thrift::Result<T> {
    let value = check_type::<T>(found).and_then(|()| T::read(input));
    value.map_err(|error| invalid(format!("{name}: {}", describe(error))))
}

pub(crate) fn write_struct(
    output: &mut dyn Output,
    write_fields: impl FnOnce(&mut dyn Output) -> thrift::Result<()>,
) -> thrift::Result<()> {
    // Neither protocol sends the names of structs and fields.
    output.write_struct_begin(&TStructIdentifier::new(""))?;
    write_fields(output)?;
    output.write_field_stop()?;
    output.write_struct_end()
}

pub(crate) fn write_field<T: Wire>(id: i16, value: &T, output: &mut dyn Output) -> thrift::Result<()> {
    if !value.is_set() {
        return Ok(());
    }
    output.write_field_begin(&TFieldIdentifier { name: None, field_type: T::TYPE, id: Some(id) })?;
    value.write(output)?;
    output.write_field_end()
}

fn check_type<T: Wire>(found: TType) -> thrift::Result<()> {
    if found == T::TYPE { Ok(()) } else { Err(invalid(format!("expected {}, found {found}", T::TYPE))) }
}

fn check_elements<T: Wire>(found: TType, size: i32) -> thrift::Result<()> {
    if size > MAX_ELEMENTS {
        return Err(invalid(format!("a collection has at most {MAX_ELEMENTS} elements")));
    }
    check_type::<T>(found)
}

pub(crate) fn is_unset(value: &impl Wire) -> bool {
    !value.is_set()
}

macro_rules! scalar {
    ($type:ty, $kind:ident, $read:ident, $write:ident) => {
        impl Wire for $type {
            const TYPE: TType = TType::$kind;

            fn read(input: &mut dyn Input) -> thrift::Result<$type> {
                input.$read()
            }

            fn write(&self, output: &mut dyn Output) -> thrift::Result<()> {
                output.$write(*self)
            }
        }
    };
}

scalar!(bool, Bool, read_bool, write_bool);
scalar!(i32, I32, read_i32, write_i32);
scalar!(i64, I64, read_i64, write_i64);

/// An `i32` that must not be negative.
impl Wire for u32 {
    const TYPE: TType = TType::I32;

    fn read(input: &mut dyn Input) -> thrift::Result<u32> {
        input.read_i32()?.try_into().map_err(|_| invalid("must not be negative"))
    }

    fn write(&self, output: &mut dyn Output) -> thrift::Result<()> {
        output.write_i32((*self).try_into().unwrap_or(i32::MAX))
    }
}

/// An `i64` that must not be negative.
impl Wire for u64 {
    const TYPE: TType = TType::I64;

    fn read(input: &mut dyn Input) -> thrift::Result<u64> {
        input.read_i64()?.try_into().map_err(|_| invalid("must not be negative"))
    }

    fn write(&self, output: &mut dyn Output) -> thrift::Result<()> {
        output.write_i64((*self).try_into().unwrap_or(i64::MAX))
    }
}

/// A finite number. It is ordered, so that sets can hold it.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Double(pub(crate) f64);

impl Ord for Double {
    fn cmp(&self, other: &Double) -> Ordering {
        self.0.total_cmp(&other.0)
    }
}

impl PartialOrd for Double {
    fn partial_cmp(&self, other: &Double) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Double {
    fn eq(&self, other: &Double) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Double {}

impl Wire for Double {
    const TYPE: TType = TType::Double;

    fn read(input: &mut dyn Input) -> thrift::Result<Double> {
        let number = input.read_double()?;
        if number.is_finite() { Ok(Double(number)) } else { Err(invalid("expected a finite number")) }
    }

    fn write(&self, output: &mut dyn Output) -> thrift::Result<()> {
        output.write_double(self.0)
    }
}

impl Wire for String {
    const TYPE: TType = TType::String;

    fn read(input: &mut dyn Input) -> thrift::Result<String> {
        input.read_string()
    }

    fn write(&self, output: &mut dyn Output) -> thrift::Result<()> {
        output.write_string(self)
    }
}

impl<T: Wire> Wire for Option<T> {
    const TYPE: TType = T::TYPE;

    fn read(input: &mut dyn Input) -> thrift::Result<Option<T>> {
        T::read(input).map(Some)
    }

    fn write(&self, output: &mut dyn Output) -> thrift::Result<()> {
        match self {
            Some(value) => value.write(output),
            None => Ok(()),
        }
    }

    fn is_set(&self) -> bool {
        self.is_some()
    }
}

impl<T: Wire> Wire for Arc<T> {
    const TYPE: TType = T::TYPE;

    fn read(input: &mut dyn Input) -> thrift::Result<Arc<T>> {
        T::read(input).map(Arc::new)
    }

    fn write(&self, output: &mut dyn Output) -> thrift::Result<()> {
        T::write(self, output)
    }
}

impl<T: Wire> Wire for Vec<T> {
    const TYPE: TType = TType::List;

    fn read(input: &mut dyn Input) -> thrift::Result<Vec<T>> {
        let TListIdentifier { element_type, size } = input.read_list_begin()?;
        check_elements::<T>(element_type, size)?;
        let elements = (0..size).map(|_| T::read(input)).collect::<Result<_, _>>()?;
        input.read_list_end().map(|()| elements)
    }

    fn write(&self, output: &mut dyn Output) -> thrift::Result<()> {
        output.write_list_begin(&TListIdentifier::new(T::TYPE, self.len() as i32))?;
        for element in self {
            element.write(output)?;
        }
        output.write_list_end()
    }
}

impl<T: Wire + Ord> Wire for BTreeSet<T> {
    const TYPE: TType = TType::Set;

    fn read(input: &mut dyn Input) -> thrift::Result<BTreeSet<T>> {
        let TSetIdentifier { element_type, size } = input.read_set_begin()?;
        check_elements::<T>(element_type, size)?;
        let elements = (0..size).map(|_| T::read(input)).collect::<Result<_, _>>()?;
        input.read_set_end().map(|()| elements)
    }

    fn write(&self, output: &mut dyn Output) -> thrift::Result<()> {
        output.write_set_begin(&TSetIdentifier::new(T::TYPE, self.len() as i32))?;
        for element in self {
            element.write(output)?;
        }
        output.write_set_end()
    }
}

impl<T: Wire> Wire for BTreeMap<String, T> {
    const TYPE: TType = TType::Map;

    fn read(input: &mut dyn Input) -> thrift::Result<BTreeMap<String, T>> {
        let TMapIdentifier { key_type, value_type, size } = input.read_map_begin()?;
        check_type::<String>(key_type.unwrap_or(TType::String))?;
        check_elements::<T>(value_type.unwrap_or(T::TYPE), size)?;
        let entries = (0..size).map(|_| Ok((input.read_string()?, T::read(input)?))).collect::<thrift::Result<_>>()?;
        input.read_map_end().map(|()| entries)
    }

    fn write(&self, output: &mut dyn Output) -> thrift::Result<()> {
        output.write_map_begin(&TMapIdentifier::new(TType::String, T::TYPE, self.len() as i32))?;
        for (key, value) in self {
            output.write_string(key)?;
            value.write(output)?;
        }
        output.write_map_end()
    }
}
