//! Reads the JSON protocol from a parsed document.

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use thrift::protocol::{
    TFieldIdentifier, TInputProtocol, TListIdentifier, TMapIdentifier, TMessageIdentifier, TSetIdentifier, TStructIdentifier,
};

use super::{TYPES, VERSION, unsupported};
use crate::wire::{TType, invalid};

pub(crate) struct Reader {
    /// The values that are still to be read, the next one last.
    values: Vec<Value>,
    /// The remaining fields of the structs that are being read.
    structs: Vec<serde_json::map::IntoIter>,
}

impl Reader {
    pub(crate) fn new(text: &[u8]) -> thrift::Result<Reader> {
        let document = serde_json::from_slice(text).map_err(|error| invalid(format!("invalid JSON: {error}")))?;
        Ok(Reader { values: vec![document], structs: Vec::new() })
    }

    fn scalar<T: DeserializeOwned>(&mut self) -> thrift::Result<T> {
        let value = self.values.pop().unwrap_or_default();
        serde_json::from_value(value).map_err(|error| invalid(format!("{:.200}", error.to_string())))
    }

    fn object(&mut self) -> thrift::Result<Map<String, Value>> {
        match self.values.pop() {
            Some(Value::Object(members)) => Ok(members),
            _ => Err(invalid("expected a JSON object")),
        }
    }

    /// Makes an array's elements the next values, and returns their number. It has at least `header`.
    fn enter_array(&mut self, header: usize) -> thrift::Result<usize> {
        match self.values.pop() {
            Some(Value::Array(elements)) if elements.len() >= header => {
                let length = elements.len();
                self.values.extend(elements.into_iter().rev());
                Ok(length)
            }
            _ => Err(invalid(format!("expected a JSON array of at least {header} elements"))),
        }
    }

    fn read_type(&mut self) -> thrift::Result<TType> {
        type_named(&self.read_string()?)
    }
}

fn type_named(name: &str) -> thrift::Result<TType> {
    TYPES.iter().find(|(_, known)| *known == name).map_or_else(|| unsupported(name), |(kind, _)| Ok(*kind))
}

fn check_size(declared: i32, found: usize) -> thrift::Result<i32> {
    if usize::try_from(declared) != Ok(found) {
        return Err(invalid(format!("expected {declared} elements, found {found}")));
    }
    Ok(declared)
}

impl TInputProtocol for Reader {
    fn read_message_begin(&mut self) -> thrift::Result<TMessageIdentifier> {
        if self.enter_array(5)? != 5 || self.read_i32()? != VERSION {
            return Err(invalid("expected a message of the form [1, name, kind, sequence, arguments]"));
        }
        Ok(TMessageIdentifier::new(self.read_string()?, self.read_byte()?.try_into()?, self.read_i32()?))
    }

    fn read_struct_begin(&mut self) -> thrift::Result<Option<TStructIdentifier>> {
        let fields = self.object()?;
        self.structs.push(fields.into_iter());
        Ok(None)
    }

    fn read_struct_end(&mut self) -> thrift::Result<()> {
        self.structs.pop();
        Ok(())
    }

    fn read_field_begin(&mut self) -> thrift::Result<TFieldIdentifier> {
        let Some((id, field)) = self.structs.last_mut().and_then(Iterator::next) else {
            return Ok(TFieldIdentifier { name: None, field_type: TType::Stop, id: None });
        };
        let id = id.parse().map_err(|_| invalid(format!("expected the number of a field, found {id:.20}")))?;
        self.values.push(field);
        let mut members = self.object()?.into_iter();
        let (Some((kind, value)), None) = (members.next(), members.next()) else {
            return Err(invalid(format!("field {id} must have one type and one value")));
        };
        self.values.push(value);
        Ok(TFieldIdentifier { name: None, field_type: type_named(&kind)?, id: Some(id) })
    }

    fn read_list_begin(&mut self) -> thrift::Result<TListIdentifier> {
        let found = self.enter_array(2)? - 2;
        Ok(TListIdentifier::new(self.read_type()?, check_size(self.read_i32()?, found)?))
    }

    fn read_set_begin(&mut self) -> thrift::Result<TSetIdentifier> {
        self.read_list_begin().map(|list| TSetIdentifier::new(list.element_type, list.size))
    }

    fn read_map_begin(&mut self) -> thrift::Result<TMapIdentifier> {
        check_size(4, self.enter_array(4)?)?;
        let (key_type, value_type, size) = (self.read_type()?, self.read_type()?, self.read_i32()?);
        let entries = self.object()?;
        check_size(size, entries.len())?;
        self.values.extend(entries.into_iter().rev().flat_map(|(key, value)| [value, key.into()]));
        Ok(TMapIdentifier::new(key_type, value_type, size))
    }

    fn read_bool(&mut self) -> thrift::Result<bool> {
        self.read_byte().map(|number| number != 0)
    }

    fn read_byte(&mut self) -> thrift::Result<u8> {
        self.scalar()
    }

    fn read_i8(&mut self) -> thrift::Result<i8> {
        self.scalar()
    }

    fn read_i16(&mut self) -> thrift::Result<i16> {
        self.scalar()
    }

    fn read_i32(&mut self) -> thrift::Result<i32> {
        self.scalar()
    }

    fn read_i64(&mut self) -> thrift::Result<i64> {
        self.scalar()
    }

    fn read_double(&mut self) -> thrift::Result<f64> {
        self.scalar()
    }

    fn read_string(&mut self) -> thrift::Result<String> {
        self.scalar()
    }

    fn read_bytes(&mut self) -> thrift::Result<Vec<u8>> {
        unsupported("binary")
    }

    fn read_uuid(&mut self) -> thrift::Result<uuid::Uuid> {
        unsupported("uuid")
    }

    fn read_message_end(&mut self) -> thrift::Result<()> {
        Ok(())
    }

    fn read_field_end(&mut self) -> thrift::Result<()> {
        Ok(())
    }

    fn read_list_end(&mut self) -> thrift::Result<()> {
        Ok(())
    }

    fn read_set_end(&mut self) -> thrift::Result<()> {
        Ok(())
    }

    fn read_map_end(&mut self) -> thrift::Result<()> {
        Ok(())
    }
}
