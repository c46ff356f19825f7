//! Writes the JSON protocol, without white space, which Thrift's own readers reject.

use std::io::{self, Write};

use serde::Serialize;
use thrift::protocol::{
    TFieldIdentifier, TListIdentifier, TMapIdentifier, TMessageIdentifier, TOutputProtocol, TSetIdentifier,
    TStructIdentifier,
};

use super::{TYPES, VERSION, unsupported};
use crate::wire::TType;

#[derive(Clone, Copy, PartialEq)]
enum Bracket {
    Array,
    Object,
}

pub(crate) struct Writer<W> {
    sink: W,
    /// The open arrays and objects, each with the number of its keys and values so far.
    open: Vec<(Bracket, usize)>,
}

impl<W: Write> Writer<W> {
    pub(crate) fn new(sink: W) -> Writer<W> {
        Writer { sink, open: Vec::new() }
    }

    fn separate(&mut self) -> io::Result<()> {
        let Some((bracket, count)) = self.open.last_mut() else { return Ok(()) };
        let follows_key = *bracket == Bracket::Object && *count % 2 == 1;
        *count += 1;
        if *count == 1 { Ok(()) } else { self.sink.write_all(if follows_key { b":" } else { b"," }) }
    }

    fn scalar(&mut self, value: impl Serialize) -> thrift::Result<()> {
        self.separate()?;
        Ok(serde_json::to_writer(&mut self.sink, &value).map_err(io::Error::from)?)
    }

    fn begin(&mut self, bracket: Bracket) -> thrift::Result<()> {
        self.separate()?;
        self.open.push((bracket, 0));
        Ok(self.sink.write_all(if bracket == Bracket::Array { b"[" } else { b"{" })?)
    }

    fn end(&mut self) -> thrift::Result<()> {
        let is_array = matches!(self.open.pop(), Some((Bracket::Array, _)));
        Ok(self.sink.write_all(if is_array { b"]" } else { b"}" })?)
    }

    fn write_type(&mut self, kind: TType) -> thrift::Result<()> {
        match TYPES.iter().find(|(known, _)| *known == kind) {
            Some((_, name)) => self.scalar(name),
            None => unsupported(&kind.to_string()),
        }
    }
}

impl<W: Write> TOutputProtocol for Writer<W> {
    fn write_message_begin(&mut self, message: &TMessageIdentifier) -> thrift::Result<()> {
        self.begin(Bracket::Array)?;
        self.scalar(VERSION)?;
        self.scalar(&message.name)?;
        self.scalar(u8::from(message.message_type))?;
        self.scalar(message.sequence_number)
    }

    fn write_message_end(&mut self) -> thrift::Result<()> {
        self.end()
    }

    fn write_struct_begin(&mut self, _: &TStructIdentifier) -> thrift::Result<()> {
        self.begin(Bracket::Object)
    }

    fn write_struct_end(&mut self) -> thrift::Result<()> {
        self.end()
    }

    fn write_field_begin(&mut self, field: &TFieldIdentifier) -> thrift::Result<()> {
        self.scalar(field.id.unwrap_or_default().to_string())?;
        self.begin(Bracket::Object)?;
        self.write_type(field.field_type)
    }

    fn write_field_end(&mut self) -> thrift::Result<()> {
        self.end()
    }

    fn write_field_stop(&mut self) -> thrift::Result<()> {
        Ok(())
    }

    fn write_list_begin(&mut self, list: &TListIdentifier) -> thrift::Result<()> {
        self.begin(Bracket::Array)?;
        self.write_type(list.element_type)?;
        self.scalar(list.size)
    }

    fn write_list_end(&mut self) -> thrift::Result<()> {
        self.end()
    }

    fn write_set_begin(&mut self, set: &TSetIdentifier) -> thrift::Result<()> {
        self.write_list_begin(&TListIdentifier::new(set.element_type, set.size))
    }

    fn write_set_end(&mut self) -> thrift::Result<()> {
        self.end()
    }

    fn write_map_begin(&mut self, map: &TMapIdentifier) -> thrift::Result<()> {
        if map.key_type != Some(TType::String) {
            return unsupported("of the map's keys");
        }
        self.begin(Bracket::Array)?;
        self.write_type(TType::String)?;
        self.write_type(map.value_type.unwrap_or(TType::Void))?;
        self.scalar(map.size)?;
        self.begin(Bracket::Object)
    }

    fn write_map_end(&mut self) -> thrift::Result<()> {
        self.end()?;
        self.end()
    }

    fn write_bool(&mut self, value: bool) -> thrift::Result<()> {
        self.scalar(u8::from(value))
    }

    fn write_byte(&mut self, value: u8) -> thrift::Result<()> {
        self.scalar(value)
    }

    fn write_i8(&mut self, value: i8) -> thrift::Result<()> {
        self.scalar(value)
    }

    fn write_i16(&mut self, value: i16) -> thrift::Result<()> {
        self.scalar(value)
    }

    fn write_i32(&mut self, value: i32) -> thrift::Result<()> {
        self.scalar(value)
    }

    fn write_i64(&mut self, value: i64) -> thrift::Result<()> {
        self.scalar(value)
    }

    fn write_double(&mut self, value: f64) -> thrift::Result<()> {
        self.scalar(value)
    }

    fn write_string(&mut self, value: &str) -> thrift::Result<()> {
        self.scalar(value)
    }

    fn write_bytes(&mut self, _: &[u8]) -> thrift::Result<()> {
        unsupported("binary")
    }

    fn write_uuid(&mut self, _: &uuid::Uuid) -> thrift::Result<()> {
        unsupported("uuid")
    }

    fn flush(&mut self) -> thrift::Result<()> {
        Ok(self.sink.flush()?)
    }
}
