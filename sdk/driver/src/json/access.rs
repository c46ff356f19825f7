//! Passes the contents of arrays and objects to serde's visitors, and adds their places to errors.

use std::fmt::Display;

use serde::de::{self, DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor, value::StrDeserializer};
use serde_json::{Map, Value, map};

use super::reader::{Mode, Reader};

/// Boxed, because the code of every model moves it around.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.message)]
pub(super) struct Error(Box<Details>);

#[derive(Debug)]
struct Details {
    path: String,
    message: String,
}

impl Error {
    fn in_member(mut self, name: &str) -> Error {
        self.0.path.insert_str(0, &format!("/{name}"));
        self
    }

    fn in_item(mut self, index: usize) -> Error {
        self.0.path.insert_str(0, &format!("({index})"));
        self
    }

    pub(super) fn at_root(self) -> super::Error {
        super::Error::at(format!("/{}", self.0.path.trim_start_matches('/')), self.0.message)
    }
}

impl de::Error for Error {
    fn custom<T: Display>(message: T) -> Error {
        Error(Box::new(Details { path: String::new(), message: message.to_string() }))
    }
}

pub(super) struct Items<'a> {
    items: &'a [Value],
    next: usize,
    mode: Mode<'a>,
}

impl<'a> Items<'a> {
    pub(super) fn new(items: &'a [Value], mode: Mode<'a>) -> Items<'a> {
        Items { items, next: 0, mode }
    }

    pub(super) fn end(&self) -> Result<(), Error> {
        if self.next < self.items.len() {
            return Err(Error::custom(format!("expected {} items, found {}", self.next, self.items.len())));
        }
        Ok(())
    }
}

impl<'de> SeqAccess<'de> for Items<'de> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Error> {
        let index = self.next;
        let Some(value) = self.items.get(index) else { return Ok(None) };
        self.next += 1;
        match seed.deserialize(Reader { value, mode: self.mode }) {
            Ok(item) => Ok(Some(item)),
            Err(error) => Err(error.in_item(index)),
        }
    }
}

pub(super) struct Entries<'a> {
    rest: map::Iter<'a>,
    name: &'a str,
    reader: Reader<'a>,
}

impl<'a> Entries<'a> {
    pub(super) fn new(members: &'a Map<String, Value>, mode: Mode<'a>) -> Entries<'a> {
        Entries { rest: members.iter(), name: "", reader: Reader { value: &Value::Null, mode } }
    }

    fn advance(&mut self) -> Option<Key<'a>> {
        let keeps_nulls = matches!(self.reader.mode, Mode::Exact);
        let (name, value) = self.rest.find(|(_, value)| keeps_nulls || !value.is_null())?;
        self.name = name;
        self.reader.value = value;
        Some(Key(name))
    }
}

impl<'de> MapAccess<'de> for Entries<'de> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Error> {
        let Some(key) = self.advance() else { return Ok(None) };
        match seed.deserialize(key) {
            Ok(key) => Ok(Some(key)),
            Err(error) => Err(error.in_member(self.name)),
        }
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        seed.deserialize(self.reader).map_err(|error| error.in_member(self.name))
    }
}

/// A member's name. JSON writes the keys of a map as text, even if they are numbers.
struct Key<'a>(&'a str);

macro_rules! parsed {
    ($($method:ident $visit:ident,)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            visitor.$visit(self.0.parse().map_err(Error::custom)?)
        }
    )*};
}

impl<'de> Deserializer<'de> for Key<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_borrowed_str(self.0)
    }

    parsed! {
        deserialize_bool visit_bool,
        deserialize_u8 visit_u8,
        deserialize_u16 visit_u16,
        deserialize_u32 visit_u32,
        deserialize_u64 visit_u64,
        deserialize_i8 visit_i8,
        deserialize_i16 visit_i16,
        deserialize_i32 visit_i32,
        deserialize_i64 visit_i64,
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_enum(StrDeserializer::new(self.0))
    }

    serde::forward_to_deserialize_any! {
        f32 f64 char str string bytes byte_buf option unit unit_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}
