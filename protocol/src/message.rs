//! The [`message!`](crate::message!) macro, which declares a message once for all its versions.
//!
//! ```text
//! message! {
//!     /// What the message is for.
//!     pub struct ExampleRequest: 0..=3, flexible 2 {
//!         /// What the field means.
//!         name: Option<Text> [0.., nullable 1..],
//!         /// Topics, each with its own versions.
//!         topics: Vec<ExampleTopic> [0..],
//!         /// Milliseconds.
//!         timeout_ms: i32 [0..=2, default 30_000],
//!         /// A tagged field.
//!         epoch: i32 [3.., tag 0, default -1],
//!     }
//!     /// A struct within the message above: same versions and flexibility as its message.
//!     pub struct ExampleTopic { name: Text [0..] }
//! }
//! ```
//!
//! A field is encoded in the versions of its first range; in other versions it has its default.
//! `nullable` (a range too), `tag` and `default` follow in this order. A tagged field is encoded
//! only if it differs from its default.
//!
//! All structs share one table-driven codec. Those of Produce and Fetch also get faster code of
//! their own, with `, codec specialized` before their fields.
//!
//! Unknown tagged fields are skipped. Each declaration is also available as data, [`Schema`]:
//! differential tests generate random messages from it, and documentation is built from it.

use bytes::Bytes;

pub use crate::codec::{Context, DecodeError, EncodeError, Nullable, Reader, Wire, Writer};
use crate::error_code::ErrorCode;
pub use crate::schema::{Field, Kind, Schema, Versions};
#[doc(hidden)]
pub use crate::struct_codec::{
    FieldValue, decode_nullable_struct, decode_struct, encode_presence, encode_struct,
    struct_min_bytes,
};

/// A top-level message: a request, a response, a record or a header.
pub trait Message: Wire + Default {
    /// The versions that Milena can read and write.
    const VERSIONS: Versions;
    /// The first flexible version.
    const FLEXIBLE_FROM: i16;
    /// The declaration as data.
    const SCHEMA: &'static Schema;

    /// Returns the top-level `error_code`, or `None` if the message has only nested errors.
    fn error_code(&self) -> Option<ErrorCode>;

    /// Returns the `throttle_time_ms` field, or `None` if the message has none.
    #[must_use]
    fn throttle_time_ms(&mut self) -> Option<&mut i32>;

    /// Whether a version is flexible.
    fn is_flexible(version: i16) -> bool {
        version >= Self::FLEXIBLE_FROM
    }

    /// Appends the message in a version.
    fn write(&self, writer: &mut Writer, version: i16) {
        if !Self::VERSIONS.contains(version) {
            writer.fail(EncodeError::UnsupportedVersion);
            return;
        }
        let flexible = Self::is_flexible(version);
        let context = Context { version, flexible, nullable: false, tagged: false, field: "" };
        if self.write_specialized(writer, context).is_none() {
            self.encode(writer, context);
        }
    }

    /// Decodes the message in a version. Bytes may be left over.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid message.
    fn read(reader: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        if !Self::VERSIONS.contains(version) {
            return Err(DecodeError::UnsupportedVersion);
        }
        let flexible = Self::is_flexible(version);
        let context = Context { version, flexible, nullable: false, tagged: false, field: "" };
        match Self::read_specialized(reader, context) {
            Some(message) => Ok(message),
            None => Self::decode(reader, context),
        }
    }

    /// Appends the message with a specialized codec, or changes nothing and returns `None`.
    #[doc(hidden)]
    fn write_specialized(&self, _: &mut Writer, _: Context) -> Option<()> {
        None
    }

    /// Decodes the message with a specialized codec, or changes nothing and returns `None`.
    #[doc(hidden)]
    fn read_specialized(_: &mut Reader, _: Context) -> Option<Self> {
        None
    }

    /// Encodes the message without a header.
    ///
    /// # Errors
    /// Fails if the version does not exist, or a field is null that is not nullable in it.
    fn to_bytes(&self, version: i16) -> Result<Bytes, EncodeError> {
        let mut writer = Writer::new();
        self.write(&mut writer, version);
        writer.into_bytes()
    }

    /// Decodes a message that must fill `bytes` completely.
    ///
    /// # Errors
    /// Fails if the bytes are not exactly one valid message.
    fn from_bytes(bytes: Bytes, version: i16) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let message = Self::read(&mut reader, version)?;
        reader.finish()?;
        Ok(message)
    }
}

/// A message type as a value, so that tools can list, compare, generate and fuzz all messages.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    /// The versions that Milena can read and write.
    pub versions: Versions,
    /// The first flexible version.
    pub flexible_from: i16,
    /// The declaration.
    pub schema: &'static Schema,
    check: fn(Bytes, i16) -> Result<(), DecodeError>,
    recode: fn(Bytes, i16) -> Result<Result<Bytes, EncodeError>, DecodeError>,
    default: fn(i16) -> Result<Bytes, EncodeError>,
}

impl Shape {
    /// Returns the shape of a message type.
    pub const fn of<M: Message>() -> Self {
        Self {
            versions: M::VERSIONS,
            flexible_from: M::FLEXIBLE_FROM,
            schema: M::SCHEMA,
            check: |bytes, version| M::from_bytes(bytes, version).map(drop),
            recode: |bytes, version| {
                M::from_bytes(bytes, version).map(|message| message.to_bytes(version))
            },
            default: |version| M::default().to_bytes(version),
        }
    }

    /// Returns the name of the message.
    pub const fn name(&self) -> &'static str {
        self.schema.name
    }

    /// Whether a version is flexible.
    pub const fn is_flexible(&self, version: i16) -> bool {
        version >= self.flexible_from
    }

    /// Checks that bytes are exactly one message.
    ///
    /// # Errors
    /// Fails if the bytes are malformed or have trailing data.
    pub fn check(&self, bytes: Bytes, version: i16) -> Result<(), DecodeError> {
        (self.check)(bytes, version)
    }

    /// Decodes bytes that must be exactly one message, and encodes it again.
    ///
    /// # Errors
    /// The outer error means that the bytes are not a valid message. The inner error means that the
    /// decoded message cannot be encoded, which is a bug.
    pub fn recode(
        &self,
        bytes: Bytes,
        version: i16,
    ) -> Result<Result<Bytes, EncodeError>, DecodeError> {
        (self.recode)(bytes, version)
    }

    /// Encodes the message with all fields at their defaults.
    ///
    /// # Errors
    /// Fails if the version does not exist, or a field that defaults to null is not nullable in it.
    pub fn default_bytes(&self, version: i16) -> Result<Bytes, EncodeError> {
        (self.default)(version)
    }
}

/// Expands to the first of its expressions.
#[doc(hidden)]
#[macro_export]
macro_rules! first_of {
    ($first:expr $(, $fallback:expr)?) => {
        $first
    };
}

/// The value of a field for `encode_struct`: `None` for a tagged field that has its default.
#[doc(hidden)]
#[macro_export]
macro_rules! field_to_encode {
    ($value:expr, $type:ty, [], $default:expr) => {
        Some(&$value)
    };
    ($value:expr, $type:ty, [$tag:literal], $default:expr) => {{
        let default: $type = $default;
        if $value == default { None } else { Some(&$value) }
    }};
}

/// Passes a struct to the macro that it names as its codec, if it names one.
#[doc(hidden)]
#[macro_export]
macro_rules! further_codec {
    ([] $($declaration:tt)*) => {};
    ([$codec:ident] $($declaration:tt)*) => { $codec! { $($declaration)* } };
}

/// Reads the field `error_code` of a message, if it is among the fields.
#[doc(hidden)]
#[macro_export]
macro_rules! error_code_field {
    ($message:ident) => { None };
    ($message:ident error_code $($rest:ident)*) => { Some($message.error_code) };
    ($message:ident $field:ident $($rest:ident)*) => {
        $crate::error_code_field!($message $($rest)*)
    };
}

/// Borrows the field `throttle_time_ms` of a message, if it is among the fields.
#[doc(hidden)]
#[macro_export]
macro_rules! throttle_time_field {
    ($message:ident) => { None };
    ($message:ident throttle_time_ms $($rest:ident)*) => { Some(&mut $message.throttle_time_ms) };
    ($message:ident $field:ident $($rest:ident)*) => {
        $crate::throttle_time_field!($message $($rest)*)
    };
}

/// Declares messages and the structs inside them; see the module.
#[macro_export]
macro_rules! message {
    () => {};
    (
        $(#[$doc:meta])*
        pub struct $name:ident : $min:literal ..= $max:literal, flexible $flexible:literal
        $(, codec $codec:ident)? {
            $($(#[$field_doc:meta])* $field:ident : $type:ty [$($spec:tt)*]),* $(,)?
        }
        $($rest:tt)*
    ) => {
        $crate::message_struct! {
            $(#[$doc])* $name [$($codec)?] { $($(#[$field_doc])* $field : $type [$($spec)*]),* }
        }
        impl $crate::message::Message for $name {
            const VERSIONS: $crate::message::Versions =
                $crate::message::Versions { min: $min, max: $max };
            const FLEXIBLE_FROM: i16 = $flexible;
            const SCHEMA: &'static $crate::message::Schema = &$name::STRUCT_SCHEMA;

            $($codec! { entry points })?

            fn error_code(&self) -> Option<$crate::error_code::ErrorCode> {
                $crate::error_code_field!(self $($field)*)
            }

            fn throttle_time_ms(&mut self) -> Option<&mut i32> {
                $crate::throttle_time_field!(self $($field)*)
            }
        }
        $crate::message! { $($rest)* }
    };
    (
        $(#[$doc:meta])*
        pub struct $name:ident : $min:literal ..= $max:literal, flexible none {
            $($body:tt)*
        }
        $($rest:tt)*
    ) => {
        $crate::message! {
            $(#[$doc])*
            pub struct $name : $min ..= $max, flexible 32767 { $($body)* }
            $($rest)*
        }
    };
    (
        $(#[$doc:meta])*
        pub struct $name:ident $(, codec $codec:ident)? {
            $($(#[$field_doc:meta])* $field:ident : $type:ty [$($spec:tt)*]),* $(,)?
        }
        $($rest:tt)*
    ) => {
        $crate::message_struct! {
            $(#[$doc])* $name [$($codec)?] { $($(#[$field_doc])* $field : $type [$($spec)*]),* }
        }
        $crate::message! { $($rest)* }
    };
}

/// One struct of a message: the type, its default, its encoding and its schema.
#[doc(hidden)]
#[macro_export]
macro_rules! message_struct {
    (
        $(#[$doc:meta])*
        $name:ident $codec:tt {
            $(
                $(#[$field_doc:meta])*
                $field:ident : $type:ty [
                    $min:literal $(..)? $(..= $max:literal)?
                    $(, nullable $null_min:literal $(..)? $(..= $null_max:literal)?)?
                    $(, tag $tag:literal)?
                    $(, default $default:expr)?
                ]
            ),*
        }
    ) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $($(#[$field_doc])* pub $field: $type,)*
        }

        impl Default for $name {
            #[inline]
            fn default() -> Self {
                Self { $($field: $crate::first_of!($($default,)? Default::default()),)* }
            }
        }

        impl $name {
            const STRUCT_SCHEMA: $crate::message::Schema = $crate::message::Schema {
                name: stringify!($name),
                fields: &[$($crate::message::Field {
                    name: stringify!($field),
                    kind: <$type as $crate::message::Wire>::KIND,
                    versions: $crate::message::Versions {
                        min: $min,
                        max: $crate::first_of!($($max,)? i16::MAX),
                    },
                    nullable: $crate::first_of!(
                        $($crate::message::Versions {
                            min: $null_min,
                            max: $crate::first_of!($($null_max,)? i16::MAX),
                        },)?
                        $crate::message::Versions::NONE
                    ),
                    tag: $crate::first_of!($(Some($tag),)? None),
                }),*],
            };
        }

        impl $crate::message::Wire for $name {
            const KIND: $crate::message::Kind =
                $crate::message::Kind::Struct(&$name::STRUCT_SCHEMA);
            const MIN_BYTES: usize = $crate::message::struct_min_bytes(
                $name::STRUCT_SCHEMA.fields,
                &[$(<$type as $crate::message::Wire>::MIN_BYTES),*],
            );

            fn encode(
                &self,
                writer: &mut $crate::message::Writer,
                context: $crate::message::Context,
            ) {
                $crate::message::encode_struct(writer, context, Self::STRUCT_SCHEMA.fields, &[$(
                    $crate::field_to_encode!(
                        self.$field,
                        $type,
                        [$($tag)?],
                        $crate::first_of!($($default,)? Default::default())
                    )
                ),*]);
            }

            #[allow(unused_mut, reason = "structs without fields")]
            fn decode(
                reader: &mut $crate::message::Reader,
                context: $crate::message::Context,
            ) -> Result<Self, $crate::message::DecodeError> {
                let mut value = Self::default();
                let fields = Self::STRUCT_SCHEMA.fields;
                let result = $crate::message::decode_struct(reader, context, fields, &mut [
                    $(&mut value.$field),*
                ]);
                match result {
                    Ok(()) => Ok(value),
                    Err(error) => Err(error),
                }
            }
        }

        $crate::further_codec! {
            $codec $name $({
                $field: $type, [$($tag)?], $crate::first_of!($($default,)? Default::default())
            })*
        }

        // Inline, so that code is generated only for the few structs that are ever nullable.
        impl $crate::message::Nullable for $name {
            #[inline]
            fn encode_null(
                writer: &mut $crate::message::Writer,
                context: $crate::message::Context,
            ) {
                $crate::message::encode_presence(writer, context, false);
            }
            #[inline]
            fn encode_present(
                &self,
                writer: &mut $crate::message::Writer,
                context: $crate::message::Context,
            ) {
                $crate::message::encode_presence(writer, context, true);
                $crate::message::Wire::encode(self, writer, context);
            }
            #[inline]
            fn decode_nullable(
                reader: &mut $crate::message::Reader,
                context: $crate::message::Context,
            ) -> Result<Option<Self>, $crate::message::DecodeError> {
                $crate::message::decode_nullable_struct(reader, context)
            }
        }
    };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::Text;

    crate::message! {
        /// A message that uses every feature of the macro.
        pub struct Example: 0..=3, flexible 2 {
            /// A name.
            name: Option<Text> [0.., nullable 1..],
            /// Inner structs.
            inner: Vec<Inner> [0..],
            /// Removed after version 2.
            timeout_ms: i32 [0..=2, default 30_000],
            /// Tagged.
            epoch: i32 [3.., tag 0, default -1],
            /// A nullable struct.
            one: Option<Inner> [2.., nullable 2..],
            /// A nullable struct in a tagged field.
            other: Option<Inner> [3.., nullable 3.., tag 1, default Some(Default::default())],
        }
        /// Inner.
        pub struct Inner {
            /// A number.
            number: i64 [0..],
            /// Bytes.
            bytes: bytes::Bytes [1..],
        }
    }

    fn example() -> Example {
        Example {
            name: Some("n".into()),
            inner: vec![Inner { number: 7, bytes: Bytes::from_static(b"xy") }],
            timeout_ms: 5,
            epoch: 9,
            one: Some(Inner::default()),
            other: Some(Inner::default()),
        }
    }

    /// Apache Kafka expects a varint for a null struct in a tagged field, and an int8 elsewhere.
    /// Otherwise it cannot read the members of a group.
    #[test]
    fn a_null_struct_in_a_tagged_field_is_a_zero() {
        let nothing = Example {
            inner: vec![],
            timeout_ms: 30_000,
            epoch: -1,
            one: None,
            other: None,
            ..example()
        };
        let bytes = nothing.to_bytes(3).unwrap();
        assert_eq!(bytes[..], [2, b'n', 1, 0xff, 1, 1, 1, 0]);
        assert_eq!(Example::from_bytes(bytes, 3).unwrap(), nothing);
        let older = Bytes::from_static(&[2, b'n', 1, 0xff, 1, 1, 1, 0xff]);
        assert_eq!(Example::from_bytes(older, 3).unwrap(), nothing);
    }

    #[test]
    fn every_version_keeps_the_fields_it_has() {
        for version in 0..=3 {
            let read = Example::from_bytes(example().to_bytes(version).unwrap(), version).unwrap();
            assert_eq!(read.name, Some("n".into()));
            assert_eq!(read.inner[0].number, 7);
            assert_eq!(read.inner[0].bytes.is_empty(), version < 1);
            assert_eq!(read.timeout_ms, if version <= 2 { 5 } else { 30_000 });
            assert_eq!(read.epoch, if version >= 3 { 9 } else { -1 });
            assert_eq!(read.one.is_some(), version >= 2);
        }
    }

    #[test]
    fn null_is_rejected_where_the_version_has_none() {
        let message = Example { name: None, ..example() };
        assert_eq!(message.to_bytes(0), Err(EncodeError::NullField("name")));
        assert!(message.to_bytes(1).is_ok());
        let bytes = Bytes::from_static(&[0xff, 0xff, 0, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(Example::from_bytes(bytes, 0), Err(DecodeError::UnexpectedNull));
    }

    #[test]
    fn declared_lengths_do_not_allocate() {
        let bytes = Bytes::from_static(&[0, 1, b'n', 0x7f, 0xff, 0xff, 0xff]);
        assert_eq!(Example::from_bytes(bytes, 0), Err(DecodeError::BadLength));
    }

    /// Otherwise a failed request is counted as a success.
    #[test]
    fn error_code_is_the_field_of_the_message_itself() {
        use crate::api::heartbeat::HeartbeatResponse;
        use crate::error_code::ErrorCode;
        let error_code = ErrorCode::REBALANCE_IN_PROGRESS;
        let response = HeartbeatResponse { error_code, ..Default::default() };
        assert_eq!(response.error_code(), Some(error_code));
        assert_eq!(example().error_code(), None);
    }

    #[test]
    fn flexible_bytes_are_as_specified() {
        let message = Example { inner: vec![], one: None, ..example() };
        let bytes = message.to_bytes(3).unwrap();
        assert_eq!(&bytes[..], [2, b'n', 1, 0xff, 1, 0, 4, 0, 0, 0, 9]);
    }
}
