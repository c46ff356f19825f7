//! A serde `Deserializer` that reports to the [`Explorer`] what a type asks for.
//!
//! It is compiled again for every traced type, so all decisions are in the explorer, which is not generic.

use std::{any::type_name, ops::Range};

use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor,
    value::U32Deserializer,
};

use super::{
    Traced, UNKNOWN,
    explorer::{Explorer, Stop, TraceError, explore, find_shifted_variant},
    graph::{Form, Names, TypeName},
    samples::Samples,
};
use crate::{Wire, codec};

/// A PID and a reply deserialise as newtype structs with these names. The codec ignores that. The tracer calls `visit_none`
/// for a placeholder, and `visit_some` for the type of a reply's value.
pub(crate) const PID: &str = "$libprocess::Pid";
pub(crate) const REPLY: &str = "$libprocess::Reply";

/// Traces `T`, or says why that is impossible.
pub(crate) fn trace<T: DeserializeOwned>(texts: Names) -> Result<Traced, TraceError> {
    explore_with_all_texts(texts, &|explorer| T::deserialize(Tracer(explorer)).err())
}

fn explore_with_all_texts(texts: Names, deserialize: &dyn Fn(&mut Explorer) -> Option<Stop>) -> Result<Traced, TraceError> {
    let traced = explore(Samples::new(texts), deserialize)?;
    if traced.gap.is_some() { explore(Samples::new(texts).with_rare_texts(), deserialize) } else { Ok(traced) }
}

/// Like [`trace`], but also finds the defect of an enum whose variants would be read as other ones.
pub(crate) fn trace_wire<M: Wire>() -> Result<Traced, TraceError> {
    let mut traced = trace::<M>(M::SAMPLES)?;
    let round_trip = |explorer: &mut Explorer| M::deserialize(Tracer(explorer)).map(|value| codec::variant_index(&value));
    if let Some(name) = find_shifted_variant(Samples::new(M::SAMPLES), &round_trip) {
        traced.defect = Some(format!(
            "`{name}` follows a #[serde(skip)] variant, so variants are misread; move skipped ones to the end"
        ));
    }
    Ok(traced)
}

pub(super) struct Tracer<'a>(pub(super) &'a mut Explorer);

/// Evaluates `$deserialize` as the node `$node`. A function would add a closure to compile for each field type.
macro_rules! within {
    ($explorer:expr, $node:expr, $deserialize:expr) => {{
        $explorer.enter($node)?;
        let result = $deserialize;
        $explorer.leave(if let Err(stop) = &result { Some(stop) } else { None })?;
        result
    }};
}

macro_rules! numbers {
    ($($method:ident $visit:ident $type:ident,)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
            self.0.found(Form::Primitive(stringify!($type)), None)?;
            let attempt = self.0.attempt();
            visitor.$visit(self.0.samples.number(attempt) as $type)
        }
    )*};
}

fn named<V>(serde: &'static str) -> Option<TypeName> {
    Some(TypeName { serde, visitor: type_name::<V>() })
}

impl<'de> Tracer<'_> {
    fn fields<V: Visitor<'de>>(self, form: Form, name: Option<TypeName>, visitor: V) -> Result<V::Value, Stop> {
        let nodes = self.0.found(form, name)?;
        let mut fields = Children { explorer: self.0, nodes };
        let result = visitor.visit_seq(&mut fields);
        if result.is_ok() {
            fields.explorer.absent_fields(fields.nodes);
        }
        result
    }

    fn optional<V: Visitor<'de>>(self, wrapper: &'static str, visitor: V) -> Result<V::Value, Stop> {
        match self.0.found_optional(Form::Wrapper(wrapper))?.next() {
            Some(inner) => within!(self.0, inner, visitor.visit_some(Tracer(self.0))),
            None => visitor.visit_none(),
        }
    }
}

impl<'de> Deserializer<'de> for Tracer<'_> {
    type Error = Stop;

    numbers! {
        deserialize_u8 visit_u8 u8,
        deserialize_u16 visit_u16 u16,
        deserialize_u32 visit_u32 u32,
        deserialize_u64 visit_u64 u64,
        deserialize_u128 visit_u128 u128,
        deserialize_i8 visit_i8 i8,
        deserialize_i16 visit_i16 i16,
        deserialize_i32 visit_i32 i32,
        deserialize_i64 visit_i64 i64,
        deserialize_i128 visit_i128 i128,
        deserialize_f32 visit_f32 f32,
        deserialize_f64 visit_f64 f64,
    }

    serde::forward_to_deserialize_any! { identifier ignored_any }

    fn is_human_readable(&self) -> bool {
        self.0.samples.is_human_readable
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        // Such as a decimal number, which takes a text or a number.
        if self.is_human_readable() {
            self.0.found(Form::Primitive(UNKNOWN), None)?;
            return visitor.visit_borrowed_str(self.0.samples.text(self.0.attempt()));
        }
        Err(self
            .0
            .unreadable("needs a self-describing format, so the codec cannot read it either; use a plain struct or enum"))
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.0.found(Form::Primitive("bool"), None)?;
        visitor.visit_bool(self.0.attempt() % 2 == 1)
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.0.found(Form::Primitive("char"), None)?;
        visitor.visit_char('a')
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.0.found(Form::Primitive("String"), None)?;
        visitor.visit_borrowed_str(self.0.samples.text(self.0.attempt()))
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.0.found(Form::Primitive("String"), None)?;
        visitor.visit_string(self.0.samples.text(self.0.attempt()).to_owned())
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.0.found(Form::Primitive("Vec<u8>"), None)?;
        visitor.visit_borrowed_bytes(Samples::bytes(self.0.attempt()))
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.0.found(Form::Primitive("Vec<u8>"), None)?;
        visitor.visit_byte_buf(Samples::bytes(self.0.attempt()).to_vec())
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.optional("Option", visitor)
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.0.found(Form::UNIT, None)?;
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Stop> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value, Stop> {
        match name {
            PID => {
                self.0.found(Form::Primitive("Pid"), None)?;
                visitor.visit_none()
            }
            REPLY => self.optional("Reply", visitor),
            _ => {
                let inner = self.0.found(Form::Newtype, named::<V>(name))?.start;
                within!(self.0, inner, visitor.visit_newtype_struct(Tracer(self.0)))
            }
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        let nodes = self.0.found_optional(Form::Wrapper("Vec"))?;
        visitor.visit_seq(&mut Children { explorer: self.0, nodes })
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        let nodes = self.0.found_optional(Form::Map)?;
        visitor.visit_map(&mut Children { explorer: self.0, nodes })
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Stop> {
        self.fields(Form::Tuple(length), None, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.fields(Form::Tuple(length), named::<V>(name), visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(self, name: &'static str, fields: Names, visitor: V) -> Result<V::Value, Stop> {
        self.fields(Form::Struct(fields), named::<V>(name), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, name: &'static str, variants: Names, visitor: V) -> Result<V::Value, Stop> {
        let nodes = self.0.found(Form::Enum(variants), named::<V>(name))?;
        let position = self.0.choose_variant(&nodes)?;
        within!(self.0, nodes.start + position, visitor.visit_enum(Variant { explorer: self.0, position }))
    }
}

/// The fields of a struct, the element of a list, or the key and value of a map.
struct Children<'a> {
    explorer: &'a mut Explorer,
    nodes: Range<usize>,
}

impl<'de> SeqAccess<'de> for Children<'_> {
    type Error = Stop;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Stop> {
        let Some(node) = self.nodes.next() else { return Ok(None) };
        within!(self.explorer, node, seed.deserialize(Tracer(self.explorer))).map(Some)
    }
}

impl<'de> MapAccess<'de> for Children<'_> {
    type Error = Stop;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Stop> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Stop> {
        self.next_element_seed(seed)?.ok_or(Stop::Done)
    }
}

struct Variant<'a> {
    explorer: &'a mut Explorer,
    position: usize,
}

impl<'de, 'a> EnumAccess<'de> for Variant<'a> {
    type Error = Stop;
    type Variant = Tracer<'a>;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Tracer<'a>), Stop> {
        match seed.deserialize(U32Deserializer::<Stop>::new(self.position as u32)) {
            Ok(variant) => Ok((variant, Tracer(self.explorer))),
            Err(_) => Err(self.explorer.absent_variant()),
        }
    }
}

impl<'de> VariantAccess<'de> for Tracer<'_> {
    type Error = Stop;

    fn unit_variant(self) -> Result<(), Stop> {
        let form = if self.is_human_readable() { Form::NO_DATA } else { Form::UNIT };
        self.0.found(form, None).map(drop)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Stop> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Stop> {
        self.fields(Form::Tuple(length), None, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, Stop> {
        self.fields(Form::Struct(fields), None, visitor)
    }
}
