//! Avro: parses schemas from their JSON form and converts binary values to JSON.
//!
//! | Avro | JSON |
//! | --- | --- |
//! | int, long, float, double | number; NaN and infinity are strings |
//! | bytes, fixed | base64 string |
//! | union | the value alone |
//! | date, time, timestamp | `2026-05-04`, `13:30:00`, `2026-05-04T13:30:00Z` |
//! | decimal | string like `12.34` |
//! | uuid | string |
//! | duration | string like `P1M2DT3.004S` |

use std::collections::HashMap;

use milena_base::protobuf::Input;
use serde_json::Value;

use crate::decode_failure::DecodeFailure;
use crate::json::JsonWriter;
use crate::names::{check_length, full_name};
use crate::payload::format_uuid;
use crate::scalars::{calendar, decimal};

/// The maximum scale of a decimal. With a larger one, the value is treated as plain bytes.
const MAX_SCALE: u64 = 1_000;
/// The maximum number of JSON values in a schema and its references. A field has three or more.
const MAX_VALUES: usize = 200_000;
/// The approximate memory use of one of those values once it is parsed, in bytes.
const VALUE_BYTES: usize = 50;

pub type TypeIndex = usize;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Type {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Date,
    Time {
        units_a_second: i64,
    },
    Timestamp {
        units_a_second: i64,
        /// `Z` for times in UTC, empty for times without a zone.
        zone: &'static str,
    },
    /// Stored as bytes, or with a fixed size.
    Decimal {
        scale: i64,
        precision: u64,
        size: Option<u64>,
    },
    /// A decimal whose scale is stored in the record.
    BigDecimal,
    Uuid,
    Duration,
    Fixed(u64),
    Enum(Vec<Box<str>>),
    Array(TypeIndex),
    Map(TypeIndex),
    Union(Vec<TypeIndex>),
    Record(Vec<(Box<str>, TypeIndex)>),
}

/// A schema, with the named types of the schemas that it refers to.
#[derive(Debug)]
pub struct AvroSchema {
    pub(crate) types: Vec<Type>,
    pub(crate) root: TypeIndex,
    /// By record and position, for the fields that have any.
    pub(crate) notes: HashMap<(TypeIndex, usize), FieldNotes>,
    bytes: usize,
}

/// What is only needed to write a field.
#[derive(Debug)]
pub struct FieldNotes {
    pub default: Option<Value>,
    pub doc: Option<Box<str>>,
}

impl AvroSchema {
    /// Parses schemas. Each may use the named types of those before it; the last one is the schema
    /// of the records.
    pub fn parse(texts: &[&str]) -> Result<Self, DecodeFailure> {
        // The tree of a JSON text can take a hundred times its size.
        let values: usize = texts.iter().map(|text| text.matches(['{', '[', ',']).count()).sum();
        if values > MAX_VALUES {
            return Err("the schema has too many declarations".into());
        }
        let mut parser = SchemaParser::default();
        let mut root = None;
        for text in texts {
            // A primitive type may be written without quotes.
            let schema = match serde_json::from_str(text) {
                Ok(schema) => schema,
                Err(_) if primitive(text.trim()).is_some() => Value::from(text.trim()),
                Err(error) => return Err(format!("the schema is not JSON: {error}").into()),
            };
            root = Some(parser.schema(&schema, "")?);
        }
        let bytes = values * VALUE_BYTES + texts.iter().map(|text| text.len()).sum::<usize>();
        let SchemaParser { types, notes, .. } = parser;
        let bytes = bytes + notes.len() * size_of::<FieldNotes>();
        Ok(Self { root: root.ok_or("there is no schema")?, types, notes, bytes })
    }

    /// Returns the approximate memory use, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn write(&self, bytes: &[u8], out: &mut JsonWriter) -> Result<(), DecodeFailure> {
        // For a schema that is just `bytes`, Confluent's serializers write no length.
        match self.types.get(self.root) {
            Some(Type::Bytes) => return out.bytes(bytes),
            Some(Type::Decimal { scale, size: None, .. }) => {
                return out.string(&decimal::text(bytes, *scale)?);
            }
            Some(Type::BigDecimal) => return out.string(&big_decimal(bytes)?),
            _ => {}
        }
        let mut input = Input(bytes);
        self.write_type(self.root, &mut input, out)?;
        if !input.is_empty() {
            return Err(format!("there are {} trailing bytes", input.0.len()).into());
        }
        Ok(())
    }

    pub fn write_type(
        &self,
        index: TypeIndex,
        input: &mut Input<'_>,
        out: &mut JsonWriter,
    ) -> Result<(), DecodeFailure> {
        let Some(found) = self.types.get(index) else { return Err("a type is missing".into()) };
        match found {
            Type::Null => out.raw("null"),
            Type::Boolean => match input.array()? {
                [0] => out.raw("false"),
                [1] => out.raw("true"),
                [other] => Err(format!("a boolean is {other}").into()),
            },
            Type::Int => {
                out.value(i32::try_from(input.zigzag()?).map_err(|_| "an int is out of range")?)
            }
            Type::Long => out.value(input.zigzag()?),
            Type::Float => {
                let number = f32::from_le_bytes(input.array()?);
                out.float(number.into(), number)
            }
            Type::Double => {
                let number = f64::from_le_bytes(input.array()?);
                out.float(number, number)
            }
            Type::Bytes => out.bytes(sized(input)?),
            Type::String => out.text(sized(input)?),
            Type::Date => out.string(&calendar::date(i64::from(
                i32::try_from(input.zigzag()?).map_err(|_| "a date is out of range")?,
            ))),
            Type::Time { units_a_second } => {
                let units = input.zigzag()?;
                if !(0..calendar::SECONDS_A_DAY * units_a_second).contains(&units) {
                    return out.value(units);
                }
                out.string(&calendar::time(units, *units_a_second))
            }
            Type::Timestamp { units_a_second, zone } => {
                let time = calendar::timestamp(input.zigzag()?, *units_a_second);
                out.string(&format!("{time}{zone}"))
            }
            Type::Decimal { scale, size, .. } => {
                let bytes = match size {
                    Some(size) => input.take(*size)?,
                    None => sized(input)?,
                };
                out.string(&decimal::text(bytes, *scale)?)
            }
            Type::BigDecimal => out.string(&big_decimal(sized(input)?)?),
            Type::Uuid => out.string(&format_uuid(u128::from_be_bytes(input.array()?))),
            Type::Duration => {
                let mut part = || input.array().map(u32::from_le_bytes);
                let (months, days, millis) = (part()?, part()?, part()?);
                out.string(&format!("P{months}M{days}DT{}.{:03}S", millis / 1000, millis % 1000))
            }
            Type::Fixed(size) => out.bytes(input.take(*size)?),
            Type::Enum(symbols) => {
                let place = input.zigzag()?;
                let symbol = usize::try_from(place).ok().and_then(|place| symbols.get(place));
                out.string(symbol.ok_or_else(|| format!("an enum has no symbol {place}"))?)
            }
            Type::Union(branches) => {
                let place = input.zigzag()?;
                let branch = usize::try_from(place).ok().and_then(|place| branches.get(place));
                let branch = *branch.ok_or_else(|| format!("a union has no type {place}"))?;
                // A union adds no brackets and cannot directly contain another union.
                self.write_type(branch, input, out)
            }
            Type::Array(items) => out.nested(["[", "]"], |out| {
                blocks(input, out, |input, out| self.write_type(*items, input, out))
            }),
            Type::Map(values) => out.nested(["{", "}"], |out| {
                blocks(input, out, |input, out| {
                    out.text(sized(input)?)?;
                    out.raw(":")?;
                    self.write_type(*values, input, out)
                })
            }),
            Type::Record(fields) => out.nested(["{", "}"], |out| {
                for (name, kind) in fields {
                    out.name(name)?;
                    self.write_type(*kind, input, out).map_err(|error| error.within(name))?;
                }
                Ok(())
            }),
        }
    }
}

fn big_decimal(bytes: &[u8]) -> Result<String, DecodeFailure> {
    let mut parts = Input(bytes);
    let unscaled = sized(&mut parts)?;
    decimal::text(unscaled, parts.zigzag()?)
}

pub fn sized<'a>(input: &mut Input<'a>) -> Result<&'a [u8], DecodeFailure> {
    let length = input.zigzag()?;
    Ok(input.take(u64::try_from(length).map_err(|_| "a length is negative")?)?)
}

/// Writes the items of an array or a map, which come in blocks, each prefixed with its item count.
/// Items may take zero bytes, so only the JSON size limit stops a block with a huge count.
fn blocks<'a>(
    input: &mut Input<'a>,
    out: &mut JsonWriter,
    mut write: impl FnMut(&mut Input<'a>, &mut JsonWriter) -> Result<(), DecodeFailure>,
) -> Result<(), DecodeFailure> {
    loop {
        let count = input.zigzag()?;
        if count == 0 {
            return Ok(());
        }
        if count < 0 {
            // The size of the block, for readers that skip it.
            input.zigzag()?;
        }
        for _ in 0..count.unsigned_abs() {
            out.comma()?;
            write(input, out)?;
        }
    }
}

#[derive(Debug, Default)]
struct SchemaParser {
    types: Vec<Type>,
    /// The named types, by full name.
    names: HashMap<String, TypeIndex>,
    notes: HashMap<(TypeIndex, usize), FieldNotes>,
}

impl SchemaParser {
    fn add(&mut self, kind: Type) -> TypeIndex {
        self.types.push(kind);
        self.types.len() - 1
    }

    /// Parses a schema. Its nesting depth is that of the JSON, which `serde_json` limits.
    fn schema(&mut self, schema: &Value, namespace: &str) -> Result<TypeIndex, DecodeFailure> {
        match schema {
            Value::String(name) => self.named(name, namespace),
            Value::Array(branches) => {
                let branches = branches.iter().map(|branch| self.schema(branch, namespace));
                let branches = branches.collect::<Result<Vec<_>, _>>()?;
                if branches.iter().any(|branch| matches!(self.types[*branch], Type::Union(_))) {
                    return Err("a union of the schema directly contains a union".into());
                }
                Ok(self.add(Type::Union(branches)))
            }
            Value::Object(_) => self.object(schema, namespace),
            _ => Err("a part of the schema is not a type".into()),
        }
    }

    fn named(&mut self, name: &str, namespace: &str) -> Result<TypeIndex, DecodeFailure> {
        if let Some(primitive) = primitive(name) {
            return Ok(self.add(primitive));
        }
        check_length(name.len())?;
        let here = if name.contains('.') { name.to_owned() } else { format!("{namespace}.{name}") };
        let found = self.names.get(&here).or_else(|| self.names.get(name)).copied();
        found.ok_or_else(|| format!("the schema has no type {name:?}").into())
    }

    fn object(&mut self, schema: &Value, namespace: &str) -> Result<TypeIndex, DecodeFailure> {
        let text = |name: &str| schema.get(name).and_then(Value::as_str);
        let Some(kind) = text("type") else {
            // A type may be wrapped in another object.
            let within = schema.get("type").ok_or("a part of the schema has no type")?;
            return self.schema(within, namespace);
        };
        let part = |name: &'static str| {
            schema
                .get(name)
                .ok_or_else(|| DecodeFailure::from(format!("the schema lacks {name:?}")))
        };
        match kind {
            "array" | "map" => {
                let within = part(if kind == "array" { "items" } else { "values" })?;
                let within = self.schema(within, namespace)?;
                return Ok(self.add(match kind {
                    "array" => Type::Array(within),
                    _ => Type::Map(within),
                }));
            }
            "record" | "error" | "enum" | "fixed" => {}
            _ => {
                let found = self.named(kind, namespace)?;
                let logical = text("logicalType").and_then(|name| logical(name, kind, schema));
                return Ok(logical.map_or(found, |kind| self.add(kind)));
            }
        }
        let name = part("name")?.as_str().unwrap_or_default();
        let namespace = match name.rsplit_once('.') {
            Some((namespace, _)) => namespace,
            None => text("namespace").unwrap_or(namespace),
        };
        let name = name.rsplit('.').next().unwrap_or_default();
        // Register the name first, since nested types may refer to it.
        let index = self.add(Type::Null);
        let name = full_name(namespace, name)?;
        self.names.insert(name, index);
        let items = |name| part(name).map(|part| part.as_array().map_or(&[][..], Vec::as_slice));
        let parsed = match kind {
            "enum" => {
                let symbols = items("symbols")?.iter();
                Type::Enum(symbols.map(|one| one.as_str().unwrap_or_default().into()).collect())
            }
            "fixed" => {
                let size =
                    part("size")?.as_u64().ok_or("the size of a fixed type is not a number")?;
                let logical = text("logicalType").and_then(|name| logical(name, kind, schema));
                logical.unwrap_or(Type::Fixed(size))
            }
            _ => {
                let field = |(position, field): (usize, &Value)| {
                    let name = field.get("name").and_then(Value::as_str);
                    let name = name.ok_or("a field of the schema has no name")?;
                    let kind = field.get("type").ok_or("a field of the schema has no type")?;
                    check_length(name.len())?;
                    let default = field.get("default").cloned();
                    let doc = field.get("doc").and_then(Value::as_str).map(Box::from);
                    if default.is_some() || doc.is_some() {
                        self.notes.insert((index, position), FieldNotes { default, doc });
                    }
                    Ok((name.into(), self.schema(kind, namespace)?))
                };
                let fields = items("fields")?.iter().enumerate().map(field);
                Type::Record(fields.collect::<Result<_, DecodeFailure>>()?)
            }
        };
        if let Some(place) = self.types.get_mut(index) {
            *place = parsed;
        }
        Ok(index)
    }
}

fn primitive(name: &str) -> Option<Type> {
    Some(match name {
        "null" => Type::Null,
        "boolean" => Type::Boolean,
        "int" => Type::Int,
        "long" => Type::Long,
        "float" => Type::Float,
        "double" => Type::Double,
        "bytes" => Type::Bytes,
        "string" => Type::String,
        _ => return None,
    })
}

/// Resolves a logical type. As the Avro specification requires, one that is unknown or does not
/// match its underlying type is ignored.
fn logical(name: &str, kind: &str, schema: &Value) -> Option<Type> {
    let time = |units_a_second| Type::Time { units_a_second };
    let timestamp = |units_a_second, zone| Type::Timestamp { units_a_second, zone };
    let number = |name| schema.get(name).map_or(Some(0), Value::as_u64);
    Some(match (name, kind) {
        ("date", "int") => Type::Date,
        ("time-millis", "int") => time(1_000),
        ("time-micros", "long") => time(1_000_000),
        ("timestamp-millis", "long") => timestamp(1_000, "Z"),
        ("timestamp-micros", "long") => timestamp(1_000_000, "Z"),
        ("timestamp-nanos", "long") => timestamp(1_000_000_000, "Z"),
        ("local-timestamp-millis", "long") => timestamp(1_000, ""),
        ("local-timestamp-micros", "long") => timestamp(1_000_000, ""),
        ("local-timestamp-nanos", "long") => timestamp(1_000_000_000, ""),
        ("decimal", "bytes" | "fixed") => {
            let size = (kind == "fixed").then(|| number("size")).flatten();
            let precision = number("precision").filter(|digits| *digits > 0)?;
            let scale = number("scale").filter(|scale| *scale <= precision.min(MAX_SCALE))?;
            Type::Decimal { scale: scale.cast_signed(), precision, size }
        }
        ("big-decimal", "bytes") => Type::BigDecimal,
        ("uuid", "fixed") if number("size") == Some(16) => Type::Uuid,
        ("duration", "fixed") if number("size") == Some(12) => Type::Duration,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn display(schemas: &[&str], bytes: &[u8]) -> Result<String, String> {
        let schema = AvroSchema::parse(schemas).map_err(|why| why.to_string())?;
        let mut out = JsonWriter::new(1_000);
        schema.write(bytes, &mut out).map_err(|why| why.to_string())?;
        Ok(out.finish())
    }

    fn field(kind: &str, bytes: &[u8]) -> String {
        let record =
            format!(r#"{{"type":"record","name":"r","fields":[{{"name":"f","type":{kind}}}]}}"#);
        display(&[&record], bytes).unwrap_or_else(|why| why)
    }

    #[test]
    fn values_are_those_of_their_types() {
        for (kind, bytes, expected) in [
            (r#""long""#, &[0x03][..], "-2"),
            (r#""float""#, &[0, 0, 0x20, 0x40], "2.5"),
            (r#""double""#, &[0, 0, 0, 0, 0, 0, 0xf8, 0x7f], r#""NaN""#),
            (r#""string""#, &[4, b'"', b'\n'], r#""\"\n""#),
            (r#""bytes""#, &[2, 0xff], r#""/w==""#),
            (r#"["null","string"]"#, &[2, 2, b'x'], r#""x""#),
            (r#"["null","string"]"#, &[0], "null"),
            (r#"{"type":"array","items":"int"}"#, &[3, 4, 2, 4, 2, 6, 0], "[1,2,3]"),
            (r#"{"type":"map","values":"boolean"}"#, &[2, 2, b'k', 1, 0], r#"{"k":true}"#),
            (r#"{"type":"enum","name":"e","symbols":["A","B"]}"#, &[2], r#""B""#),
            (r#"{"type":"int","logicalType":"date"}"#, &[2], r#""1970-01-02""#),
            (r#"{"type":"string","logicalType":"date"}"#, &[0], r#""""#),
            (
                r#"{"type":"long","logicalType":"timestamp-millis"}"#,
                &[2],
                r#""1970-01-01T00:00:00.001Z""#,
            ),
            (
                r#"{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}"#,
                &[4, 0x04, 0xd2],
                r#""12.34""#,
            ),
            (
                r#"{"type":"fixed","size":2,"name":"d","logicalType":"decimal","precision":4}"#,
                &[0xff, 0xff],
                r#""-1""#,
            ),
            (
                r#"{"type":"fixed","size":16,"name":"u","logicalType":"uuid"}"#,
                &[0x11; 16],
                r#""11111111-1111-1111-1111-111111111111""#,
            ),
            (
                r#"{"type":"fixed","size":12,"name":"t","logicalType":"duration"}"#,
                &[1, 0, 0, 0, 2, 0, 0, 0, 0xbc, 0x0b, 0, 0],
                r#""P1M2DT3.004S""#,
            ),
        ] {
            assert_eq!(field(kind, bytes), format!(r#"{{"f":{expected}}}"#), "{kind}");
            let schema = format!("[{kind}]");
            let schema = if kind.starts_with('[') { kind } else { &schema };
            let encoded = AvroSchema::parse(&[schema]).unwrap().encode(expected).unwrap();
            assert_eq!(display(&[schema], &encoded).unwrap(), expected, "encoded as {kind}");
        }
        assert_eq!(display(&["\"string\""], &[2, b'x']).unwrap(), r#""x""#);
    }

    #[test]
    fn a_value_that_is_only_bytes_has_no_length() {
        assert_eq!(display(&["\"bytes\""], &[2, 0x41]).unwrap(), r#""AkE=""#);
        let decimal = r#"{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}"#;
        assert_eq!(display(&[decimal], &[2, 0x41]).unwrap(), r#""5.77""#);
    }

    #[test]
    fn a_full_name_is_not_relative_to_the_namespace() {
        let right = r#"{"type":"enum","name":"b.E","symbols":["RIGHT"]}"#;
        let wrong = r#"{"type":"enum","name":"a.b.E","symbols":["WRONG"]}"#;
        let main = r#"{"type":"record","name":"a.R","fields":[{"name":"e","type":"b.E"}]}"#;
        assert_eq!(display(&[right, wrong, main], &[0]).unwrap(), r#"{"e":"RIGHT"}"#);
    }

    #[test]
    fn oversized_schemas_are_rejected() {
        let long = format!(r#"{{"type":"fixed","size":1,"name":"{}.F"}}"#, "p".repeat(600));
        let wide = format!("[{}\"int\"]", "\"int\",".repeat(MAX_VALUES));
        for (schema, expected) in [
            (long.as_str(), "more than 512 bytes"),
            (wide.as_str(), "too many declarations"),
            (r#"[["int"]]"#, "directly contains a union"),
        ] {
            let error = display(&[schema], &[]).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    /// A schema can use the types of another schema.
    #[test]
    fn types_have_the_namespace_around_them() {
        let other = r#"{"type":"record","namespace":"a.b","name":"Other","fields":[
            {"name":"kind","type":{"type":"enum","name":"Kind","symbols":["X"]}}]}"#;
        let main = r#"{"type":"record","namespace":"a","name":"Main","fields":[
            {"name":"one","type":"a.b.Other"},
            {"name":"kind","type":"a.b.Kind"},
            {"name":"next","type":["null","Main"]}]}"#;
        let expected = r#"{"one":{"kind":"X"},"kind":"X","next":null}"#;
        assert_eq!(display(&[other, main], &[0, 0, 0]).as_deref(), Ok(expected));
        assert_eq!(display(&[main], &[0]), Err("the schema has no type \"a.b.Other\"".to_owned()));
    }

    /// A few bytes must not exhaust the broker's memory, CPU or stack.
    #[test]
    fn a_record_cannot_grow() {
        let endless = r#"{"type":"record","name":"r","fields":[{"name":"r","type":"r"}]}"#;
        let reported = display(&[endless], &[]).unwrap_err();
        assert_eq!(reported, "it is nested more than 64 levels deep, in \"r\"");
        let many = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1];
        let long = [&[0xfe][..], &many[1..]].concat();
        for items in [r#""null""#, r#"{"type":"record","name":"e","fields":[]}"#] {
            let array = format!(r#"{{"type":"array","items":{items}}}"#);
            assert_eq!(display(&[&array], &long), Err("its JSON has more than 1000 bytes".into()));
        }
        assert_eq!(display(&["\"string\""], &long), Err("it is truncated".into()));
        assert_eq!(display(&["\"string\""], &many), Err("a length is negative".into()));
        assert_eq!(display(&["\"int\""], &[2, 2]), Err("there are 1 trailing bytes".into()));
    }
}
