//! Converts ProtoJSON, and the form that [`super::message`] writes, to a binary message. As in the
//! official libraries, fields are written in the order of their numbers.

use std::str::FromStr;

use base64::Engine;
use base64::alphabet::{STANDARD, URL_SAFE};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use milena_base::protobuf::zigzag;

use super::scalar::Scalar;
use super::types::{Field, Kind, MessageType, ProtobufSchema};
use super::well_known::{MAX_DURATION_SECONDS, Shape, TIMESTAMP_SECONDS, TextShape};
use super::wire::{WireValue, put_tag};
use crate::decode_failure::DecodeFailure;
use crate::json::input::{Json, JsonFields, WorkBudget, expected, parse_input};
use crate::json::{Document, Number};
use crate::scalars::calendar;

/// The maximum nesting depth of messages. A level of a `Struct` takes two.
const MAX_DEPTH: usize = 130;
const NANOS_A_SECOND: i64 = 1_000_000_000;
/// The work for a message that is written as a string.
const TEXT_WORK: usize = 1_000;
const ANY_PADDING: GeneralPurposeConfig = GeneralPurposeConfig::new()
    .with_decode_padding_mode(DecodePaddingMode::Indifferent)
    .with_decode_allow_trailing_bits(true);
static BASE64_FORMS: [GeneralPurpose; 2] =
    [GeneralPurpose::new(&STANDARD, ANY_PADDING), GeneralPurpose::new(&URL_SAFE, ANY_PADDING)];

/// Returns a message whose fields have the numbers from 1 on, and no presence.
fn plain_message(values: &[WireValue]) -> Vec<u8> {
    let mut out = Vec::new();
    for (number, value) in (1..).zip(values).filter(|(_, value)| !value.is_zero()) {
        value.put_field(number, &mut out);
    }
    out
}

impl ProtobufSchema {
    /// Encodes a message. `path` selects its type in the schema.
    pub fn encode(&self, path: &[i64], json: &str) -> Result<Vec<u8>, DecodeFailure> {
        let document = parse_input(json)?;
        // Clients number nested messages differently, so only the fields can decide.
        let [one, other] = [false, true].map(|maps| self.message_at(path, maps));
        let first = one.or(other).ok_or_else(|| format!("the schema has no message {path:?}"))?;
        let encode = |index| self.encode_message(index, &document);
        match (encode(first), other.filter(|other| *other != first).map(encode)) {
            (Ok(one), Some(Ok(other))) if one != other => {
                Err(format!("the message index {path:?} is ambiguous after a map field").into())
            }
            (_, Some(Ok(bytes))) => Ok(bytes),
            (result, _) => result,
        }
    }

    /// Encodes the message with this index.
    pub fn encode_message(
        &self,
        index: usize,
        json: &Document<'_>,
    ) -> Result<Vec<u8>, DecodeFailure> {
        let budget = WorkBudget::default();
        MessageWriter { schema: self, depth: 0, budget }.message(index, &Json::of(json.root()))
    }
}

struct MessageWriter<'a> {
    schema: &'a ProtobufSchema,
    depth: usize,
    budget: WorkBudget,
}

impl MessageWriter<'_> {
    fn message(&mut self, index: usize, value: &Json<'_>) -> Result<Vec<u8>, DecodeFailure> {
        let schema = self.schema;
        let message = &schema.messages[index];
        if let Some(problem) = &message.problem {
            return Err(problem.clone());
        }
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err("it is nested too deeply".into());
        }
        self.budget.spend(value, message.fields.len())?;
        let bytes = match (message.shape, value) {
            (Shape::Wrapper, _) => self.unwrapped(message, 1, value)?,
            (Shape::Value, _) => self.unwrapped(message, value_field(value)?, value)?,
            (Shape::Any, _) => self.any(message, value.fields()?)?,
            (Shape::Object, _) | (Shape::Text(_), Json::Object(_)) => {
                self.fields(message, value.fields()?)?
            }
            (Shape::Text(shape), _) => {
                self.budget.spend(value, TEXT_WORK)?;
                parse_text(shape, value)?
            }
        };
        self.depth -= 1;
        Ok(bytes)
    }

    fn unwrapped(
        &mut self,
        message: &MessageType,
        number: u32,
        value: &Json<'_>,
    ) -> Result<Vec<u8>, DecodeFailure> {
        let field = message.field(number).ok_or("a well-known type lacks a field")?;
        let mut out = Vec::new();
        self.field(message, field, value, &mut out)?;
        Ok(out)
    }

    fn any(
        &mut self,
        message: &MessageType,
        mut given: JsonFields<'_>,
    ) -> Result<Vec<u8>, DecodeFailure> {
        let Some(url) = given.take("@type") else { return self.fields(message, given) };
        let (schema, url) = (self.schema, url.text()?);
        let index = url.rsplit('/').next().and_then(|name| schema.names.get(name));
        let index = *index.ok_or_else(|| format!("the schema has no type {url:?}"))?;
        let held = &schema.messages[index];
        let bytes = if held.shape == Shape::Object {
            // Some libraries treat `Empty` like the well-known types that have a form of their own.
            if url.ends_with("/google.protobuf.Empty")
                && let Some(value) = given.take("value")
            {
                value.fields()?.finish()?;
            }
            self.budget.spend(&Json::Null, held.fields.len())?;
            self.fields(held, given)?
        } else {
            let value = given.take("value").ok_or("the field \"value\" is missing")?;
            given.finish()?;
            self.message(index, &value)?
        };
        Ok(plain_message(&[WireValue::Bytes(url.into()), WireValue::Bytes(bytes)]))
    }

    fn fields(
        &mut self,
        message: &MessageType,
        mut given: JsonFields<'_>,
    ) -> Result<Vec<u8>, DecodeFailure> {
        let (mut present, mut missing) = (Vec::new(), None);
        // These are the names that are printed, so they take precedence over another's JSON name.
        let values: Vec<_> = message.fields.iter().map(|field| given.take(&field.name)).collect();
        for (field, value) in message.fields.iter().zip(values) {
            let by_json_name = field.json_name.as_ref().and_then(|name| given.take(name));
            if value.is_some() && by_json_name.is_some() {
                return Err(format!("the field {:?} appears twice", field.name).into());
            }
            let is_set = |value: &Json<'_>| !matches!(value, Json::Null) || self.has_null(field);
            match value.or(by_json_name).filter(is_set) {
                Some(value) => present.push((field, value)),
                None if field.is_required => missing = Some(&field.name),
                None => {}
            }
        }
        given.finish()?;
        if let Some(name) = missing {
            return Err(format!("the field {name:?} is missing").into());
        }
        present.sort_by_key(|(field, _)| field.oneof);
        for pair in present.windows(2) {
            let (one, other) = (pair[0].0, pair[1].0);
            if one.oneof.is_some() && one.oneof == other.oneof {
                let (one, other) = (&one.name, &other.name);
                return Err(format!("only one of {one:?} and {other:?} may be set").into());
            }
        }
        present.sort_by_key(|(field, _)| field.number);
        let mut out = Vec::new();
        for (field, value) in present {
            self.field(message, field, &value, &mut out).map_err(|it| it.within(&field.name))?;
        }
        Ok(out)
    }

    /// Returns whether null is a value of a field, rather than its absence.
    fn has_null(&self, field: &Field) -> bool {
        !field.is_repeated
            && match field.kind {
                Kind::Message(index) => self.schema.messages[index].shape == Shape::Value,
                kind => kind == Kind::Null,
            }
    }

    fn field(
        &mut self,
        message: &MessageType,
        field: &Field,
        value: &Json<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), DecodeFailure> {
        if let Kind::Map(key_type, entry) = field.kind {
            return self.entries(field.number, (key_type, entry), value, out);
        }
        let items = if field.is_repeated {
            value.array()?.items().map(Json::of).collect()
        } else {
            vec![*value]
        };
        let index = message.indexes.get(&field.number);
        let is_implicit = index.is_some_and(|index| message.defaults.binary_search(index).is_ok());
        let mut packed = Vec::new();
        for item in &items {
            match self.value(field.kind, item)? {
                WireValue::Bytes(fields) if field.is_group => {
                    put_tag(field.number, 3, out);
                    out.extend(fields);
                    put_tag(field.number, 4, out);
                }
                zero if zero.is_zero() && is_implicit && !field.is_repeated => {}
                // Parsers accept packed numbers whatever the schema says.
                number if field.is_repeated && !matches!(number, WireValue::Bytes(_)) => {
                    number.put(&mut packed);
                }
                other => other.put_field(field.number, out),
            }
        }
        if !packed.is_empty() {
            WireValue::Bytes(packed).put_field(field.number, out);
        }
        Ok(())
    }

    fn entries(
        &mut self,
        number: u32,
        (key_type, entry): (Scalar, usize),
        map: &Json<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), DecodeFailure> {
        let value_type = self.schema.messages[entry].field(2).ok_or("a map has no values")?.kind;
        for (name, value) in map.object()?.members() {
            let key = match (key_type, name) {
                (Scalar::Bool, "true" | "false") => Json::Bool(name == "true"),
                _ => Json::Text(name),
            };
            let within = |error: DecodeFailure| error.within(name);
            let mut entry = Vec::new();
            scalar(key_type, &key).map_err(within)?.put_field(1, &mut entry);
            self.value(value_type, &Json::of(value)).map_err(within)?.put_field(2, &mut entry);
            WireValue::Bytes(entry).put_field(number, out);
        }
        Ok(())
    }

    fn value(&mut self, kind: Kind, value: &Json<'_>) -> Result<WireValue, DecodeFailure> {
        match (kind, value) {
            (Kind::Scalar(kind), _) => scalar(kind, value),
            (Kind::Message(index), _) => self.message(index, value).map(WireValue::Bytes),
            (Kind::Null, Json::Null | Json::Text("NULL_VALUE")) => Ok(WireValue::Varint(0)),
            (Kind::Enum(_) | Kind::Null, Json::Number(_)) => scalar(Scalar::Int32, value),
            (Kind::Enum(index), _) => value.parsed("a value of the enum", |text| {
                let named = self.schema.enum_numbers[index].get(text).copied();
                Some(WireValue::signed(named.or_else(|| text.parse().ok())?.into()))
            }),
            (Kind::Null | Kind::Map(..), _) => Err(expected("null")),
        }
    }
}

/// Returns the number of the field of `google.protobuf.Value` that holds this kind of value.
fn value_field(value: &Json<'_>) -> Result<u32, DecodeFailure> {
    // This is how a number that JSON lacks is printed. It must not become a `Struct`.
    if let Json::Object(object) = value
        && object.count() == 1
        && let Some(number @ ("NaN" | "Infinity" | "-Infinity")) =
            object.member("number_value").and_then(|it| it.string())
    {
        return Err(format!("ProtoJSON has no form for a Value that is {number}").into());
    }
    Ok(match value {
        Json::Null => 1,
        Json::Number(_) => 2,
        Json::Text(_) => 3,
        Json::Bool(_) => 4,
        Json::Object(_) => 5,
        Json::Array(_) => 6,
    })
}

/// Returns the number in a string that holds one, and any other value as it is.
fn unquote<'a>(value: &Json<'a>) -> Json<'a> {
    let Json::Text(text) = *value else { return *value };
    let is_number = text.starts_with(|it: char| it == '-' || it.is_ascii_digit())
        && Document::parse(text).is_ok_and(|it| it.root().text() == text);
    if is_number { Json::Number(text) } else { *value }
}

/// Reads an integer in any notation, such as `100`, `"100"`, `100.0` or `1e2`, without rounding.
fn integer<T: FromStr>(value: &Json<'_>, name: &str) -> Result<T, DecodeFailure> {
    if let Json::Number(text) | Json::Text(text) = value
        && let Ok(plain) = text.parse()
    {
        return Ok(plain);
    }
    match unquote(value) {
        Json::Number(text) => Json::Number(&Number::parse(text).to_string()).integer(name),
        other => other.integer(name),
    }
}

fn scalar(kind: Scalar, value: &Json<'_>) -> Result<WireValue, DecodeFailure> {
    Ok(match kind {
        Scalar::Double => WireValue::Bits64(unquote(value).float::<f64>()?.to_bits()),
        Scalar::Float => WireValue::Bits32(unquote(value).float::<f32>()?.to_bits()),
        Scalar::Int32 => WireValue::signed(integer::<i32>(value, "int32")?.into()),
        Scalar::Int64 => WireValue::signed(integer(value, "int64")?),
        Scalar::Uint32 => WireValue::Varint(integer::<u32>(value, "uint32")?.into()),
        Scalar::Uint64 => WireValue::Varint(integer(value, "uint64")?),
        Scalar::Sint32 => WireValue::Varint(zigzag(integer::<i32>(value, "sint32")?.into())),
        Scalar::Sint64 => WireValue::Varint(zigzag(integer(value, "sint64")?)),
        Scalar::Fixed32 => WireValue::Bits32(integer(value, "fixed32")?),
        Scalar::Fixed64 => WireValue::Bits64(integer(value, "fixed64")?),
        Scalar::Sfixed32 => WireValue::Bits32(integer::<i32>(value, "sfixed32")?.cast_unsigned()),
        Scalar::Sfixed64 => WireValue::Bits64(integer::<i64>(value, "sfixed64")?.cast_unsigned()),
        Scalar::Bool => WireValue::Varint(value.boolean()?.into()),
        Scalar::String => WireValue::Bytes(value.text()?.into()),
        Scalar::Bytes => WireValue::Bytes(value.parsed("bytes in base64", |text| {
            BASE64_FORMS.iter().find_map(|form| form.decode(text).ok())
        })?),
    })
}

fn parse_text(shape: TextShape, value: &Json<'_>) -> Result<Vec<u8>, DecodeFailure> {
    let time = |(seconds, nanos): (i64, i64)| {
        plain_message(&[WireValue::signed(seconds), WireValue::signed(nanos)])
    };
    match shape {
        TextShape::Timestamp => {
            value.parsed("a time such as \"2026-05-04T13:30:00Z\"", parse_timestamp).map(time)
        }
        TextShape::Duration => {
            value.parsed("a duration such as \"1.5s\"", parse_duration).map(time)
        }
        TextShape::FieldMask => value.text().map(field_mask),
        TextShape::Decimal => {
            let decimal = value.decimal()?;
            Ok(plain_message(&[
                WireValue::Bytes(decimal.bytes()),
                WireValue::Varint(decimal.precision()),
                WireValue::signed(decimal.scale.into()),
            ]))
        }
    }
}

/// Returns the seconds and nanoseconds. Together they may exceed 64 bits.
fn parse_timestamp(text: &str) -> Option<(i64, i64)> {
    let (local, offset) = calendar::split_offset(text)?;
    let (nanos, second) =
        (calendar::parse_timestamp(local, NANOS_A_SECOND)?, NANOS_A_SECOND.into());
    let seconds = i64::try_from(nanos.div_euclid(second)).ok()? - offset;
    TIMESTAMP_SECONDS.contains(&seconds).then_some((seconds, nanos.rem_euclid(second) as i64))
}

fn parse_duration(text: &str) -> Option<(i64, i64)> {
    let (sign, magnitude) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let (seconds, nanos) = calendar::parse_seconds(magnitude.strip_suffix('s')?, NANOS_A_SECOND)?;
    (seconds.unsigned_abs() <= MAX_DURATION_SECONDS).then_some((sign * seconds, sign * nanos))
}

fn field_mask(text: &str) -> Vec<u8> {
    let mut out = Vec::new();
    for path in text.split_terminator(',') {
        let mut bytes = Vec::new();
        for byte in path.bytes() {
            bytes.extend(byte.is_ascii_uppercase().then_some(b'_'));
            bytes.push(byte.to_ascii_lowercase());
        }
        WireValue::Bytes(bytes).put_field(1, &mut out);
    }
    out
}
