//! A deserializer that converts each JSON value to the type that is asked for.

use serde::de::{
    Deserializer, Error as _, IntoDeserializer, Visitor,
    value::{MapDeserializer, SeqDeserializer, StrDeserializer},
};
use serde_json::{Error, Value};

use super::Members;

/// A value, and where to record the member names of the structs that are read from it.
pub(super) struct Lenient<'a>(pub(super) &'a Value, pub(super) Option<&'a Members<'a>>);

impl<'a> Lenient<'a> {
    /// The iterators are built outside the generic methods, so that all visitors share their types and their code.
    fn items(self) -> Result<impl Iterator<Item = Lenient<'a>>, Error> {
        let items = self.0.as_array().ok_or_else(|| self.expected("an array"))?;
        Ok(items.iter().map(move |item| Lenient(item, self.1)))
    }

    fn present_members(self) -> Result<impl Iterator<Item = (&'a str, Lenient<'a>)>, Error> {
        let members = self.0.as_object().ok_or_else(|| self.expected("an object"))?;
        let present = members.iter().filter(|(_, value)| !value.is_null());
        Ok(present.map(move |(key, value)| (key.as_str(), Lenient(value, self.1))))
    }

    fn variant(&self, text: &str, variants: &[&'static str]) -> Result<&'static str, Error> {
        match variants.iter().find(|variant| variant.eq_ignore_ascii_case(text.trim())) {
            Some(variant) => Ok(variant),
            None => Err(self.expected(&format!("one of {}", variants.join(", ")))),
        }
    }

    fn text(&self) -> Option<String> {
        match self.0 {
            Value::String(text) => Some(text.clone()),
            Value::Number(_) | Value::Bool(_) => Some(self.0.to_string()),
            _ => None,
        }
    }

    fn number(&self) -> Option<f64> {
        self.text()?.trim().parse().ok().filter(|number: &f64| number.is_finite())
    }

    fn integer(&self) -> Option<i128> {
        let whole = || self.number().filter(|number| number.fract() == 0.0).map(|number| number as i128);
        self.text()?.trim().parse().ok().or_else(whole)
    }

    fn expected(&self, what: &str) -> Error {
        let found = match self.0 {
            Value::Array(_) => "an array".to_owned(),
            Value::Object(_) => "an object".to_owned(),
            other => other.to_string().chars().take(80).collect(),
        };
        Error::custom(format!("expected {what}, found {found}"))
    }
}

impl<'de> IntoDeserializer<'de, Error> for Lenient<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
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

impl<'de> Deserializer<'de> for Lenient<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.0.deserialize_any(visitor)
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
        let value = self.text().and_then(|text| text.trim().to_ascii_lowercase().parse().ok());
        visitor.visit_bool(value.ok_or_else(|| self.expected("true or false"))?)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_string(visitor)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_string(self.text().ok_or_else(|| self.expected("a string"))?)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.0.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        SeqDeserializer::new(self.items()?).deserialize_any(visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        MapDeserializer::new(self.present_members()?).deserialize_any(visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        if let Some(members) = self.1 {
            members.allow(self.0, fields);
        }
        self.deserialize_map(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let Some(text) = self.text() else { return self.0.deserialize_enum(name, variants, visitor) };
        visitor.visit_enum(StrDeserializer::new(self.variant(&text, variants)?))
    }

    serde::forward_to_deserialize_any! { char bytes byte_buf unit unit_struct tuple_struct identifier ignored_any }
}
