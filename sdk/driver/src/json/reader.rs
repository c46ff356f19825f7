//! The one deserializer for which the frameworks' models are compiled. Its mode is a value, not a type, for that reason.

use serde::de::{
    Deserializer, Error as _, Visitor,
    value::{MapAccessDeserializer, StrDeserializer},
};
use serde_json::Value;

use super::{
    Members,
    access::{Entries, Error, Items},
};

#[derive(Clone, Copy)]
pub(super) enum Mode<'a> {
    /// For what a program has written. Types must match, and `null` is a value.
    Exact,
    /// Converts each value to the type that is asked for, and may record the member names of structs.
    Lenient(Option<&'a Members<'a>>),
}

#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    pub(super) value: &'a Value,
    pub(super) mode: Mode<'a>,
}

impl<'a> Reader<'a> {
    fn exact(self) -> Reader<'a> {
        Reader { mode: Mode::Exact, ..self }
    }

    fn items(self) -> Result<Items<'a>, Error> {
        let items = self.value.as_array().ok_or_else(|| self.expected("an array"))?;
        Ok(Items::new(items, self.mode))
    }

    fn entries(self) -> Result<Entries<'a>, Error> {
        let members = self.value.as_object().ok_or_else(|| self.expected("an object"))?;
        Ok(Entries::new(members, self.mode))
    }

    fn variant(&self, variants: &[&'static str]) -> Result<&'a str, Error> {
        if let (Mode::Exact, Value::String(name)) = (self.mode, self.value) {
            return Ok(name);
        }
        let text = self.text(Value::is_string);
        let found = text.and_then(|text| variants.iter().find(|variant| variant.eq_ignore_ascii_case(text.trim())));
        found.copied().ok_or_else(|| self.expected(&format!("one of {}", variants.join(", "))))
    }

    fn text(&self, has_exact_type: fn(&Value) -> bool) -> Option<String> {
        match self.value {
            _ if matches!(self.mode, Mode::Exact) && !has_exact_type(self.value) => None,
            Value::String(text) => Some(text.clone()),
            Value::Number(_) | Value::Bool(_) => Some(self.value.to_string()),
            _ => None,
        }
    }

    fn number(&self) -> Option<f64> {
        self.text(Value::is_number)?.trim().parse().ok().filter(|number: &f64| number.is_finite())
    }

    fn integer(&self) -> Option<i128> {
        if let Some(number) = self.value.as_u64() {
            return Some(number.into());
        }
        let whole = || self.number().filter(|number| number.fract() == 0.0).map(|number| number as i128);
        self.text(Value::is_i64)?.trim().parse().ok().or_else(whole)
    }

    fn expected(&self, what: &str) -> Error {
        let found = match self.value {
            Value::Array(_) => "an array".to_owned(),
            Value::Object(_) => "an object".to_owned(),
            other => other.to_string().chars().take(80).collect(),
        };
        Error::custom(format!("expected {what}, found {found}"))
    }
}

macro_rules! integers {
    ($($method:ident $visit:ident $int:ident,)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            match self.integer().and_then(|number| $int::try_from(number).ok()) {
                Some(number) => visitor.$visit(number),
                None => Err(self.expected(&format!("an integer from {} to {}", $int::MIN, $int::MAX))),
            }
        }
    )*};
}

impl<'de> Deserializer<'de> for Reader<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.value {
            Value::Null => visitor.visit_unit(),
            Value::Bool(value) => visitor.visit_bool(*value),
            Value::Number(number) => number.deserialize_any(visitor).map_err(Error::custom),
            Value::String(text) => visitor.visit_borrowed_str(text),
            Value::Array(_) => self.exact().deserialize_seq(visitor),
            Value::Object(_) => self.exact().deserialize_map(visitor),
        }
    }

    integers! {
        deserialize_u8 visit_u8 u8,
        deserialize_u16 visit_u16 u16,
        deserialize_u32 visit_u32 u32,
        deserialize_u64 visit_u64 u64,
        deserialize_i8 visit_i8 i8,
        deserialize_i16 visit_i16 i16,
        deserialize_i32 visit_i32 i32,
        deserialize_i64 visit_i64 i64,
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_f64(visitor)
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_f64(self.number().ok_or_else(|| self.expected("a number"))?)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let value = self.text(Value::is_boolean).and_then(|text| text.trim().to_ascii_lowercase().parse().ok());
        visitor.visit_bool(value.ok_or_else(|| self.expected("true or false"))?)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_string(visitor)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_string(self.text(Value::is_string).ok_or_else(|| self.expected("a string"))?)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.value.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let mut items = self.items()?;
        let value = visitor.visit_seq(&mut items)?;
        items.end()?;
        Ok(value)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_map(self.entries()?)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        if let Mode::Lenient(Some(members)) = self.mode {
            members.allow(self.value, fields);
        }
        self.deserialize_map(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        if self.value.as_object().is_some_and(|members| members.len() == 1) {
            return visitor.visit_enum(MapAccessDeserializer::new(self.exact().entries()?));
        }
        visitor.visit_enum(StrDeserializer::new(self.variant(variants)?))
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    serde::forward_to_deserialize_any! { char bytes byte_buf unit unit_struct tuple_struct identifier }
}
