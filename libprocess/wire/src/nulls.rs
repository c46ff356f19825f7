//! Finds the parts of a value that JSON writes as `null` although they are present: numbers that are not finite, and `Some`
//! around a `null`. Unless their type takes care, they load as `None`, or not at all.

use std::fmt;

use serde::{
    Serialize, Serializer,
    ser::{
        SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple, SerializeTupleStruct,
        SerializeTupleVariant,
    },
};

#[derive(Default)]
pub struct Nulls {
    pub count: usize,
    /// Describes the first.
    pub first: Option<String>,
    /// Describes the first that is a number.
    pub first_number: Option<String>,
    /// The field that is being visited.
    field: Option<&'static str>,
    /// The next value is directly inside a `Some`.
    is_in_some: bool,
}

type Visited<T = ()> = Result<T, fmt::Error>;

impl Nulls {
    pub fn of(value: &impl Serialize) -> Nulls {
        let mut nulls = Nulls::default();
        // JSON's serialiser reports the same errors.
        let _ = value.serialize(&mut nulls);
        nulls
    }

    fn add(&mut self, what: impl fmt::Display) {
        self.count += 1;
        if self.first.is_none() {
            self.first = Some(self.describe(what));
        }
    }

    fn describe(&self, what: impl fmt::Display) -> String {
        match self.field {
            Some(field) => format!("its field `{field}` has {what}"),
            None => format!("it has {what}"),
        }
    }

    /// Visits a value that is not `null`.
    fn present(&mut self) -> &mut Self {
        self.is_in_some = false;
        self
    }

    fn null(&mut self) -> Visited {
        if std::mem::take(&mut self.is_in_some) {
            self.add("`Some` around an empty value");
        }
        Ok(())
    }

    fn visit_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Visited {
        let outer = self.field.replace(name);
        let visited = value.serialize(&mut *self);
        self.field = outer;
        visited
    }
}

/// Implements the methods for values that JSON keeps.
macro_rules! kept {
    ($($method:ident($($type:ty),*);)*) => {$(
        fn $method(self, $(_: $type),*) -> Visited {
            self.present();
            Ok(())
        }
    )*};
}

/// Implements the methods that begin a list or a map.
macro_rules! begun {
    ($($method:ident($($type:ty),*);)*) => {$(
        fn $method(self, $(_: $type),*) -> Visited<Self> {
            Ok(self.present())
        }
    )*};
}

impl Serializer for &mut Nulls {
    type Ok = ();
    type Error = fmt::Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    kept! {
        serialize_bool(bool); serialize_char(char); serialize_str(&str); serialize_bytes(&[u8]);
        serialize_i8(i8); serialize_i16(i16); serialize_i32(i32); serialize_i64(i64); serialize_i128(i128);
        serialize_u8(u8); serialize_u16(u16); serialize_u32(u32); serialize_u64(u64); serialize_u128(u128);
        serialize_unit_variant(&'static str, u32, &'static str);
    }

    begun! {
        serialize_seq(Option<usize>);
        serialize_tuple(usize);
        serialize_tuple_struct(&'static str, usize);
        serialize_tuple_variant(&'static str, u32, &'static str, usize);
        serialize_map(Option<usize>);
        serialize_struct(&'static str, usize);
        serialize_struct_variant(&'static str, u32, &'static str, usize);
    }

    fn serialize_f32(self, number: f32) -> Visited {
        self.serialize_f64(number.into())
    }

    fn serialize_f64(self, number: f64) -> Visited {
        if !number.is_finite() {
            let what = format!("the number {number}");
            if self.first_number.is_none() {
                self.first_number = Some(self.describe(&what));
            }
            self.add(what);
        }
        self.present();
        Ok(())
    }

    fn serialize_none(self) -> Visited {
        self.null()
    }

    fn serialize_unit(self) -> Visited {
        self.null()
    }

    fn serialize_unit_struct(self, _name: &'static str) -> Visited {
        self.null()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Visited {
        self.is_in_some = true;
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _name: &'static str, value: &T) -> Visited {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        value: &T,
    ) -> Visited {
        value.serialize(self.present())
    }
}

/// Implements the traits for lists, which differ only in the name of a method.
macro_rules! lists {
    ($($list:ident::$method:ident),*) => {$(
        impl $list for &mut Nulls {
            type Ok = ();
            type Error = fmt::Error;

            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Visited {
                value.serialize(&mut **self)
            }

            fn end(self) -> Visited {
                Ok(())
            }
        }
    )*};
}

lists!(
    SerializeSeq::serialize_element,
    SerializeTuple::serialize_element,
    SerializeTupleStruct::serialize_field,
    SerializeTupleVariant::serialize_field
);

macro_rules! structs {
    ($($struct:ident),*) => {$(
        impl $struct for &mut Nulls {
            type Ok = ();
            type Error = fmt::Error;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Visited {
                self.visit_field(name, value)
            }

            fn end(self) -> Visited {
                Ok(())
            }
        }
    )*};
}

structs!(SerializeStruct, SerializeStructVariant);

impl SerializeMap for &mut Nulls {
    type Ok = ();
    type Error = fmt::Error;

    /// JSON refuses a key that it cannot keep.
    fn serialize_key<T: Serialize + ?Sized>(&mut self, _key: &T) -> Visited {
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Visited {
        value.serialize(&mut **self)
    }

    fn end(self) -> Visited {
        Ok(())
    }
}
