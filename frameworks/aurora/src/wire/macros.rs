//! Declares Thrift structs, unions and enums. Their JSON form, which is stored, uses the names of the fields.

/// Declares structs. A field that is absent gets its type's default.
macro_rules! structs {
    ($($(#[$doc:meta])* $name:ident { $($id:literal: $field:ident: $type:ty),* $(,)? })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
        #[serde(rename_all = "camelCase", default)]
        pub(crate) struct $name {
            $(#[serde(skip_serializing_if = "crate::wire::is_unset")] pub(crate) $field: $type,)*
        }

        #[allow(unused_variables, unused_mut, reason = "a struct may have no fields")]
        impl $crate::wire::Wire for $name {
            const TYPE: $crate::wire::TType = $crate::wire::TType::Struct;

            fn read(input: &mut dyn $crate::wire::Input) -> thrift::Result<$name> {
                let mut value = $name::default();
                $crate::wire::read_struct(stringify!($name), input, |id, found, input| {
                    $(if id == $id {
                        value.$field = $crate::wire::read_field(stringify!($field), found, input)?;
                        return Ok(true);
                    })*
                    Ok(false)
                })?;
                Ok(value)
            }

            fn write(&self, output: &mut dyn $crate::wire::Output) -> thrift::Result<()> {
                $crate::wire::write_struct(output, |output| {
                    $($crate::wire::write_field($id, &self.$field, output)?;)*
                    Ok(())
                })
            }
        }
    )*};
}

/// Declares unions, which have exactly one field.
macro_rules! unions {
    ($($(#[$doc:meta])* $name:ident { $($id:literal: $variant:ident($type:ty)),* $(,)? })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
        #[serde(rename_all = "camelCase")]
        pub(crate) enum $name {
            $($variant($type),)*
        }

        impl $crate::wire::Wire for $name {
            const TYPE: $crate::wire::TType = $crate::wire::TType::Struct;

            fn read(input: &mut dyn $crate::wire::Input) -> thrift::Result<$name> {
                let not_one = || $crate::wire::invalid(concat!("set exactly one field of ", stringify!($name)));
                let mut value = None;
                $crate::wire::read_struct(stringify!($name), input, |id, found, input| {
                    let field = match id {
                        $($id => $name::$variant($crate::wire::read_field(stringify!($variant), found, input)?),)*
                        _ => return Ok(false),
                    };
                    if value.replace(field).is_some() { Err(not_one()) } else { Ok(true) }
                })?;
                value.ok_or_else(not_one)
            }

            fn write(&self, output: &mut dyn $crate::wire::Output) -> thrift::Result<()> {
                $crate::wire::write_struct(output, |output| match self {
                    $($name::$variant(value) => $crate::wire::write_field($id, value, output),)*
                })
            }
        }
    )*};
}

/// Declares enums. The first value is the default.
macro_rules! enums {
    ($($(#[$doc:meta])* $name:ident { $first:ident = $number:literal $(, $variant:ident = $id:literal)* $(,)? })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
        #[serde(rename_all = "SCREAMING_SNAKE_CASE")]
        pub(crate) enum $name {
            #[default]
            $first = $number,
            $($variant = $id,)*
        }

        impl $crate::wire::Wire for $name {
            const TYPE: $crate::wire::TType = $crate::wire::TType::I32;

            fn read(input: &mut dyn $crate::wire::Input) -> thrift::Result<$name> {
                match input.read_i32()? {
                    $number => Ok($name::$first),
                    $($id => Ok($name::$variant),)*
                    other => Err($crate::wire::invalid(format!("{other} is not a {}", stringify!($name)))),
                }
            }

            fn write(&self, output: &mut dyn $crate::wire::Output) -> thrift::Result<()> {
                output.write_i32(*self as i32)
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                serde::Serialize::serialize(self, f)
            }
        }
    )*};
}

pub(crate) use {enums, structs, unions};
