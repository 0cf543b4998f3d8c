//! Converts binary Protobuf messages to JSON.
//!
//! The fields of a message come in any order, and the parts of one field need not be adjacent. Each
//! message is therefore read twice: first to record where its fields are, in 8 bytes each, then to
//! write them in schema order.

use super::types::{Field, Kind, MessageType, ProtobufSchema, Scalar};
use super::well_known::Shape;
use crate::decode_failure::DecodeFailure;
use crate::input::{Input, unzigzag};
use crate::json::JsonWriter;
use crate::{calendar, decimal};

/// The maximum nesting depth of groups.
const MAX_GROUPS: usize = 64;
const OTHER_TYPE: &str = "a field's type does not match the schema";

/// A wire value, before its schema type is known.
#[derive(Clone, Copy, Debug)]
enum Raw<'a> {
    Varint(u64),
    Bits64(u64),
    Bits32(u32),
    /// Also the fields of a group.
    Bytes(&'a [u8]),
}

/// The location of one field in a message.
#[derive(Clone, Copy, Debug)]
struct Occurrence {
    /// The field's index in the schema.
    place: u32,
    /// The byte offset of the field's tag.
    at: u32,
}

/// Reads the number of a field and its value.
fn field<'a>(input: &mut Input<'a>) -> Result<(u32, Raw<'a>), DecodeFailure> {
    let (number, wire_type) = tag(input)?;
    let value = match wire_type {
        0 => Raw::Varint(input.varint()?),
        1 => Raw::Bits64(u64::from_le_bytes(input.array()?)),
        2 => {
            let length = input.varint()?;
            Raw::Bytes(input.take(length)?)
        }
        3 => Raw::Bytes(group(number, input)?),
        5 => Raw::Bits32(u32::from_le_bytes(input.array()?)),
        other => return Err(format!("a field has the unknown wire type {other}").into()),
    };
    Ok((number, value))
}

fn tag(input: &mut Input<'_>) -> Result<(u32, u8), DecodeFailure> {
    let tag = input.varint()?;
    let number = u32::try_from(tag >> 3).ok().filter(|number| *number > 0);
    Ok((number.ok_or("a field has no valid number")?, (tag & 7) as u8))
}

/// Returns the bytes of a group's fields, up to its end tag.
fn group<'a>(number: u32, input: &mut Input<'a>) -> Result<&'a [u8], DecodeFailure> {
    let whole = input.0;
    let mut open = vec![number];
    loop {
        let length = whole.len() - input.0.len();
        let before = *input;
        match tag(input)? {
            (number, 3) if open.len() < MAX_GROUPS => open.push(number),
            (_, 3) => return Err("its groups are nested too deeply".into()),
            (number, 4) if open.pop() == Some(number) => {
                if open.is_empty() {
                    return Ok(whole.get(..length).unwrap_or_default());
                }
            }
            (_, 4) => return Err("a group end has no matching start".into()),
            _ => {
                *input = before;
                field(input)?;
            }
        }
    }
}

/// Returns the last value of a field; `None` if it is missing.
fn last<'a>(bytes: &'a [u8], wanted: u32) -> Result<Option<Raw<'a>>, DecodeFailure> {
    let (mut input, mut found) = (Input(bytes), None);
    while !input.is_empty() {
        let (number, value) = field(&mut input)?;
        if number == wanted {
            found = Some(value);
        }
    }
    Ok(found)
}

/// Returns the last number in a field; zero if it is missing.
fn last_number(bytes: &[u8], wanted: u32) -> Result<i64, DecodeFailure> {
    match last(bytes, wanted)? {
        None => Ok(0),
        Some(Raw::Varint(value)) => Ok(value.cast_signed()),
        Some(_) => Err(OTHER_TYPE.into()),
    }
}

impl Scalar {
    /// Reads one value of a packed field.
    fn read<'a>(self, input: &mut Input<'a>) -> Result<Raw<'a>, DecodeFailure> {
        Ok(match self.zero() {
            Raw::Varint(_) => Raw::Varint(input.varint()?),
            Raw::Bits64(_) => Raw::Bits64(u64::from_le_bytes(input.array()?)),
            Raw::Bits32(_) => Raw::Bits32(u32::from_le_bytes(input.array()?)),
            Raw::Bytes(_) => return Err(OTHER_TYPE.into()),
        })
    }

    /// Returns the value of a missing field.
    fn zero<'a>(self) -> Raw<'a> {
        match self {
            Self::Double | Self::Fixed64 | Self::Sfixed64 => Raw::Bits64(0),
            Self::Float | Self::Fixed32 | Self::Sfixed32 => Raw::Bits32(0),
            Self::String | Self::Bytes => Raw::Bytes(&[]),
            Self::Int32 | Self::Int64 | Self::Uint32 | Self::Uint64 | Self::Sint | Self::Bool => {
                Raw::Varint(0)
            }
        }
    }

    fn write(self, value: Raw<'_>, out: &mut JsonWriter) -> Result<(), DecodeFailure> {
        match (self, value) {
            (Self::Double, Raw::Bits64(bits)) => {
                let number = f64::from_bits(bits);
                out.float(number, number)
            }
            (Self::Float, Raw::Bits32(bits)) => {
                let number = f32::from_bits(bits);
                out.float(number.into(), number)
            }
            // Negative 32-bit numbers are encoded with 64 bits.
            (Self::Int32, Raw::Varint(value)) => out.value(value as i32),
            (Self::Uint32, Raw::Varint(value)) => out.value(value as u32),
            (Self::Int64, Raw::Varint(value)) => out.value(value.cast_signed()),
            (Self::Uint64, Raw::Varint(value)) => out.value(value),
            (Self::Sint, Raw::Varint(value)) => out.value(unzigzag(value)),
            (Self::Bool, Raw::Varint(value)) => out.value(value != 0),
            (Self::Fixed32, Raw::Bits32(value)) => out.value(value),
            (Self::Sfixed32, Raw::Bits32(value)) => out.value(value.cast_signed()),
            (Self::Fixed64, Raw::Bits64(value)) => out.value(value),
            (Self::Sfixed64, Raw::Bits64(value)) => out.value(value.cast_signed()),
            (Self::String, Raw::Bytes(bytes)) => out.text(bytes),
            (Self::Bytes, Raw::Bytes(bytes)) => out.bytes(bytes),
            _ => Err(OTHER_TYPE.into()),
        }
    }
}

impl ProtobufSchema {
    /// Writes a message as JSON. `path` selects the message type in the schema.
    ///
    /// # Errors
    /// If the bytes do not match the schema, or the JSON becomes too large.
    pub fn write(
        &self,
        path: &[i64],
        bytes: &[u8],
        out: &mut JsonWriter,
    ) -> Result<(), DecodeFailure> {
        let index = self.at(path).ok_or_else(|| format!("the schema has no message {path:?}"))?;
        self.write_message(index, bytes, out)
    }

    fn write_message(
        &self,
        index: usize,
        bytes: &[u8],
        out: &mut JsonWriter,
    ) -> Result<(), DecodeFailure> {
        let message = self.messages.get(index).ok_or("a message is missing")?;
        match Shape::of(&message.name) {
            Shape::Object => out.nested(["{", "}"], |out| {
                self.write_fields(message, bytes, out, |field, out| out.name(&field.name))
            }),
            Shape::Value => {
                let mut is_missing = true;
                out.nested(["", ""], |out| {
                    self.write_fields(message, bytes, out, |_, _| {
                        let is_first = std::mem::take(&mut is_missing);
                        if is_first { Ok(()) } else { Err("a value has several types".into()) }
                    })
                })?;
                if is_missing { out.raw("null") } else { Ok(()) }
            }
            Shape::Timestamp => {
                let seconds = last_number(bytes, 1)?;
                let nanos = fraction(last_number(bytes, 2)?.unsigned_abs());
                out.string(&format!("{}{nanos}Z", calendar::timestamp(seconds, 1)))
            }
            Shape::Duration => {
                let (seconds, nanos) = (last_number(bytes, 1)?, last_number(bytes, 2)?);
                let sign = if seconds < 0 || nanos < 0 { "-" } else { "" };
                let (whole, part) = (seconds.unsigned_abs(), fraction(nanos.unsigned_abs()));
                out.string(&format!("{sign}{whole}{part}s"))
            }
            Shape::Decimal => {
                let unscaled = match last(bytes, 1)? {
                    Some(Raw::Bytes(bytes)) => bytes,
                    _ => &[],
                };
                out.string(&decimal::text(unscaled, last_number(bytes, 3)?)?)
            }
        }
    }

    /// Writes the fields of a message, each after `name` has written its name.
    fn write_fields(
        &self,
        message: &MessageType,
        bytes: &[u8],
        out: &mut JsonWriter,
        mut name: impl FnMut(&Field, &mut JsonWriter) -> Result<(), DecodeFailure>,
    ) -> Result<(), DecodeFailure> {
        let mut present: Vec<Occurrence> = Vec::new();
        let mut input = Input(bytes);
        while !input.is_empty() {
            let at = u32::try_from(bytes.len() - input.0.len()).map_err(|_| "it is too large")?;
            let (number, _) = field(&mut input)?;
            // A later version of the schema may have more fields.
            if let Some(place) = message.places.get(&number) {
                present.push(Occurrence { place: *place, at });
            }
        }
        present.sort_by_key(|one| one.place);
        let mut present = present.chunk_by(|one, next| one.place == next.place).peekable();
        let mut defaults = message.defaults.iter().copied().peekable();
        loop {
            let next = present.peek().and_then(|found| found.first()).map(|found| found.place);
            let missing = defaults.peek().copied();
            let Some(place) = next.into_iter().chain(missing).min() else { return Ok(()) };
            defaults.next_if_eq(&place);
            let found = present.next_if(|_| next == Some(place)).unwrap_or_default();
            let field = message.fields.get(place as usize).ok_or("a field is missing")?;
            name(field, out)?;
            self.write_field(field, bytes, found, out)
                .map_err(|error| error.within(&field.name))?;
        }
    }

    fn write_field(
        &self,
        known: &Field,
        bytes: &[u8],
        found: &[Occurrence],
        out: &mut JsonWriter,
    ) -> Result<(), DecodeFailure> {
        let mut values = found.iter().map(|one| {
            let (_, value) = field(&mut Input(bytes.get(one.at as usize..).unwrap_or_default()))?;
            Ok::<_, DecodeFailure>(value)
        });
        match &known.kind {
            Kind::Map(key, value) => out.nested(["{", "}"], |out| {
                for entry in values {
                    let Raw::Bytes(entry) = entry? else { return Err(OTHER_TYPE.into()) };
                    out.comma()?;
                    write_key(*key, last(entry, 1)?.unwrap_or(key.zero()), out)?;
                    match last(entry, 2)? {
                        Some(found) => self.write_value(value, found, out)?,
                        None => self.write_value(value, zero(value), out)?,
                    }
                }
                Ok(())
            }),
            kind if known.is_repeated => out.nested(["[", "]"], |out| {
                for value in values {
                    self.write_items(kind, value?, out)?;
                }
                Ok(())
            }),
            Kind::Message(index) if found.len() > 1 => {
                // The parts of a message are merged, which is equivalent to concatenating their
                // bytes.
                let mut whole = Vec::new();
                for part in values {
                    let Raw::Bytes(part) = part? else { return Err(OTHER_TYPE.into()) };
                    whole.extend_from_slice(part);
                }
                self.write_message(*index, &whole, out)
            }
            kind => {
                let value = values.next_back().transpose()?;
                self.write_value(kind, value.unwrap_or(zero(kind)), out)
            }
        }
    }

    /// Writes one item of a field, or several that are packed into one value.
    fn write_items(
        &self,
        kind: &Kind,
        value: Raw<'_>,
        out: &mut JsonWriter,
    ) -> Result<(), DecodeFailure> {
        let item = match kind {
            Kind::Scalar(scalar) if !matches!(scalar, Scalar::String | Scalar::Bytes) => *scalar,
            Kind::Enum(_) => Scalar::Int32,
            _ => {
                out.comma()?;
                return self.write_value(kind, value, out);
            }
        };
        let Raw::Bytes(packed) = value else {
            out.comma()?;
            return self.write_value(kind, value, out);
        };
        let mut packed = Input(packed);
        while !packed.is_empty() {
            out.comma()?;
            self.write_value(kind, item.read(&mut packed)?, out)?;
        }
        Ok(())
    }

    fn write_value(
        &self,
        kind: &Kind,
        value: Raw<'_>,
        out: &mut JsonWriter,
    ) -> Result<(), DecodeFailure> {
        match (kind, value) {
            (Kind::Scalar(scalar), value) => scalar.write(value, out),
            (Kind::Enum(index), Raw::Varint(value)) => {
                let number = value as i32;
                match self.enums.get(*index).and_then(|names| names.get(&number)) {
                    Some(name) => out.string(name),
                    None => out.value(number),
                }
            }
            (Kind::Message(index), Raw::Bytes(bytes)) => self.write_message(*index, bytes, out),
            _ => Err(OTHER_TYPE.into()),
        }
    }
}

/// Returns the value of a missing field.
fn zero<'a>(kind: &Kind) -> Raw<'a> {
    match kind {
        Kind::Scalar(scalar) => scalar.zero(),
        Kind::Enum(_) => Raw::Varint(0),
        Kind::Message(_) | Kind::Map(..) => Raw::Bytes(&[]),
    }
}

/// Writes a map key, which is a string in JSON, and the colon after it.
fn write_key(kind: Scalar, key: Raw<'_>, out: &mut JsonWriter) -> Result<(), DecodeFailure> {
    if kind == Scalar::String {
        kind.write(key, out)?;
    } else {
        out.raw("\"")?;
        kind.write(key, out)?;
        out.raw("\"")?;
    }
    out.raw(":")
}

/// Formats a fraction of a second without trailing zeros.
fn fraction(nanos: u64) -> String {
    let digits = format!(".{nanos:09}");
    digits.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn display(text: &str, path: &[i64], bytes: &[u8]) -> Result<String, String> {
        let schema = ProtobufSchema::parse(&[], text).map_err(|why| why.to_string())?;
        let mut out = JsonWriter::new(1_000);
        schema.write(path, bytes, &mut out).map_err(|why| why.to_string())?;
        Ok(out.finish())
    }

    const ORDER: &str = r#"
        syntax = "proto3"; // of orders
        package shop.v1;
        import "google/protobuf/timestamp.proto";
        option java_package = "com.example"; /* not
        needed */
        message Order {
          option (note) = { text: "}" };
          reserved 20 to 30, 40; reserved "old";
          int64 id = 1 [json_name = "number", (rule) = { max: 7 }];
          repeated Item items = 2;
          repeated sint32 steps = 3;
          map<string, Status> states = 4;
          oneof payment { string card = 5; bytes cash = 6; }
          google.protobuf.Timestamp at = 7;
          optional bool paid = 8;
          Status status = 9;
          enum Status { option allow_alias = true; NEW = 0; DONE = 0x1; OVER = 1; BAD = -1; }
          message Item { string sku = 1; Order parent = 2; message Size { float width = 1; } }
        }
        message Other { .shop.v1.Order.Item.Size size = 1; }
        service Shop { rpc Buy (Order) returns (stream Other) { option (x) = 1; } }
    "#;

    #[test]
    fn fields_have_names_and_order() {
        let empty = r#"{"id":0,"items":[],"steps":[],"states":{},"status":"NEW"}"#;
        assert_eq!(display(ORDER, &[], &[]).as_deref(), Ok(empty));
        let bytes = [
            &[0x48, 1][..],                                                   // status
            &[0x12, 3, 0x0a, 1, b'a'],                                        // an item
            &[0x08, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1], // id −1
            &[0x1a, 2, 1, 2, 0x18, 3], // packed steps, and one more
            &[0x22, 5, 0x0a, 1, b'k', 0x10, 7], // a state without a name
            &[0x2a, 1, b'x', 0xa2, 6, 0], // card, and an unknown field
            &[0x3a, 2, 0x08, 1, 0x3a, 2, 0x10, 10], // a time in two parts
            &[0x40, 0],                // paid
        ];
        let expected = [
            r#"{"id":-1,"items":[{"sku":"a"}],"steps":[-1,1,-2],"states":{"k":7},"card":"x","#,
            r#""at":"1970-01-01T00:00:01.00000001Z","paid":false,"status":"DONE"}"#,
        ];
        assert_eq!(display(ORDER, &[0], &bytes.concat()), Ok(expected.concat()));
        let size = [0x0a, 5, 0x0d, 0, 0, 0x20, 0x40];
        assert_eq!(display(ORDER, &[1], &size).as_deref(), Ok(r#"{"size":{"width":2.5}}"#));
        assert_eq!(display(ORDER, &[0, 0, 0], &size[2..]).as_deref(), Ok(r#"{"width":2.5}"#));
        assert_eq!(display(ORDER, &[2], &[]), Err("the schema has no message [2]".to_owned()));
    }

    /// Covers proto2 groups and Google's well-known types.
    #[test]
    fn groups_and_known_types_are_read() {
        let old = r#"message M {
            optional int32 a = 1 [default = 5];
            repeated group Part = 2 { optional string b = 3; }
            extensions 100 to max;
        }
        extend M { optional int32 c = 100; }"#;
        assert_eq!(display(old, &[], &[]).as_deref(), Ok(r#"{"Part":[]}"#));
        let group = [0x13, 0x1a, 1, b'x', 0x14];
        assert_eq!(display(old, &[], &group).as_deref(), Ok(r#"{"Part":[{"b":"x"}]}"#));
        let known = r#"syntax = "proto3";
            import "google/protobuf/struct.proto"; import "google/protobuf/wrappers.proto";
            import "google/protobuf/duration.proto"; import "confluent/type/decimal.proto";
            message M { google.protobuf.Struct s = 1; google.protobuf.Int32Value i = 2;
                google.protobuf.Duration d = 3; confluent.type.Decimal c = 4; }"#;
        let bytes = [
            &[0x0a, 18, 0x0a, 5, 0x0a, 1, b'n', 0x12, 0][..],
            &[0x0a, 9, 0x0a, 1, b't', 0x12, 4, 0x1a, 2, b'h', b'i'],
            &[0x12, 0, 0x1a, 11, 0x10, 0x80, 0xb6, 0xca, 0x91, 0xfe, 0xff, 0xff, 0xff, 0xff, 1],
            &[0x22, 6, 0x0a, 2, 0x04, 0xd2, 0x18, 2],
        ];
        let expected = r#"{"s":{"n":null,"t":"hi"},"i":0,"d":"-0.5s","c":"12.34"}"#;
        assert_eq!(display(known, &[], &bytes.concat()).as_deref(), Ok(expected));
    }

    /// A few bytes must not exhaust the broker's memory or stack.
    #[test]
    fn a_message_cannot_grow() {
        let text = "message M { optional M m = 1; repeated M n = 2; repeated int32 i = 3; }";
        let mut deep = Vec::new();
        for _ in 0..100 {
            let length = deep.len();
            let length = [(length & 0x7f) as u8 | 0x80, (length >> 7) as u8];
            deep = [&[0x0a][..], &length, &deep].concat();
        }
        let reported = display(text, &[], &deep).unwrap_err();
        assert!(reported.starts_with("it is nested more than 64 levels deep"), "{reported}");
        let many = [0x12, 0].repeat(500);
        assert_eq!(
            display(text, &[], &many),
            Err("its JSON has more than 1000 bytes, in \"n\"".to_owned())
        );
        let long = [0x12, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1];
        assert_eq!(display(text, &[], &long), Err("it is truncated".into()));
        let groups = [0x0b].repeat(1_000);
        assert_eq!(display(text, &[], &groups), Err("its groups are nested too deeply".into()));
        let nested = "message M {".repeat(10_000);
        let reported = display(&nested, &[], &[]).unwrap_err();
        assert_eq!(reported, "the messages of the schema are nested too deeply");
        for text in
            ["message", "message M { int32 a }", "{", "\"", "/*", "message M { x.y z = 1; }"]
        {
            assert!(display(text, &[], &[]).is_err(), "{text}");
        }
    }
}
