//! The types that the records of an Avro schema have, and their conversion to JSON.
//!
//! | Avro | JSON |
//! | --- | --- |
//! | int, long, float, double | number; NaN and infinity are strings |
//! | bytes, fixed | base64 string |
//! | union | the value alone, or `{"TYPE": VALUE}` if that is ambiguous |
//! | date, time, timestamp | `2026-05-04`, `13:30:00`, `2026-05-04T13:30:00Z` |
//! | decimal | string like `12.34` |
//! | uuid | string |
//! | duration | string like `P1M2DT3.004S` |

use std::collections::HashSet;
use std::sync::Arc;

use milena_base::protobuf::Input;

use super::syntax::parser::Parser;
pub use super::syntax::tree::TypeIndex;
use super::syntax::tree::{self, Primitive, Shape, Tree};
use super::syntax::value::Value;
use crate::decode_failure::DecodeFailure;
use crate::json::JsonWriter;
use crate::json::input::{MAX_VALUES, count_values};
use crate::payload::format_uuid;
use crate::scalars::{calendar, decimal};

/// The maximum scale of a decimal. With a larger one, the value is treated as plain bytes.
pub const MAX_SCALE: u64 = 1_000;
/// The approximate memory use of a JSON value of a schema once it is parsed, in bytes.
const VALUE_BYTES: usize = 50;

#[derive(Debug)]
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
    Union(Vec<Branch>),
    Record(Box<[Field]>),
}

/// A schema, with the named types of the schemas that it refers to.
#[derive(Debug)]
pub struct AvroSchema {
    pub(crate) types: Vec<Type>,
    pub(crate) root: TypeIndex,
    bytes: usize,
}

#[derive(Debug)]
pub struct Field {
    pub name: Box<str>,
    pub kind: TypeIndex,
    pub notes: Option<Box<FieldNotes>>,
}

impl Field {
    pub fn has_default(&self) -> bool {
        self.notes.as_ref().is_some_and(|notes| notes.default.is_some())
    }
}

/// One of the types of a union.
#[derive(Debug)]
pub struct Branch {
    pub kind: TypeIndex,
    /// The full name or the keyword of the type. Some registries allow a union to repeat one, and
    /// such a branch is named by its position.
    pub name: Arc<str>,
    pub naming: Naming,
}

/// When the value of a branch is printed with the name of the branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Naming {
    Never,
    Always,
    /// If the only key of this map is the name of a branch.
    ByKey,
    /// If this scalar alone does not select the branch.
    ByValue,
}

/// What is only needed to write a field.
#[derive(Debug)]
pub struct FieldNotes {
    /// The keys of its objects are sorted.
    pub default: Option<Value>,
    pub doc: Option<Box<str>>,
}

impl AvroSchema {
    /// Parses schemas. Each may use the named types of those before it; the last one is the schema
    /// of the records.
    pub fn parse(texts: &[&str]) -> Result<Self, DecodeFailure> {
        // The tree of a JSON text can take a hundred times its size.
        let values: usize = texts.iter().map(|text| count_values(text)).sum();
        if values > MAX_VALUES {
            return Err("the schema has too many declarations".into());
        }
        let Tree { types, root, .. } = Parser::parse_lenient(texts)?;
        let fields = types.iter().flat_map(|kind| kind.shape.fields());
        let notes = fields.filter(|field| field.default.is_some() || field.doc.is_some()).count();
        let bytes = values * VALUE_BYTES + texts.iter().map(|text| text.len()).sum::<usize>();
        let names: Vec<Arc<str>> = types.iter().map(|kind| kind.full_name().into()).collect();
        let mut types: Vec<Type> = types.into_iter().map(|it| record_type(it, &names)).collect();
        types.shrink_to_fit();
        let kept_names = names.iter().filter(|name| Arc::strong_count(name) > 1);
        let bytes = bytes + kept_names.map(|name| VALUE_BYTES + name.len()).sum::<usize>();
        let mut schema = Self { types, root, bytes: bytes + notes * size_of::<FieldNotes>() };
        schema.mark_ambiguous_branches();
        Ok(schema)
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
            Type::Union(branches) => self.write_union(branches, input, out),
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
                for Field { name, kind, .. } in fields {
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

/// Keeps only what records need of a parsed type.
fn record_type(kind: tree::Type, names: &[Arc<str>]) -> Type {
    logical_type(&kind).unwrap_or_else(|| match kind.shape {
        Shape::Primitive(Primitive::Null) | Shape::Unresolved(_) => Type::Null,
        Shape::Primitive(Primitive::Boolean) => Type::Boolean,
        Shape::Primitive(Primitive::Int) => Type::Int,
        Shape::Primitive(Primitive::Long) => Type::Long,
        Shape::Primitive(Primitive::Float) => Type::Float,
        Shape::Primitive(Primitive::Double) => Type::Double,
        Shape::Primitive(Primitive::Bytes) => Type::Bytes,
        Shape::Primitive(Primitive::String) => Type::String,
        Shape::Array(items) => Type::Array(items),
        Shape::Map(values) => Type::Map(values),
        Shape::Union(branches) => Type::Union(branches_of(&branches, names)),
        Shape::Fixed(size) => Type::Fixed(size),
        Shape::Enum(it) => Type::Enum(it.symbols.iter().map(|it| it.as_str().into()).collect()),
        Shape::Record(record) => Type::Record(record.fields.into_iter().map(field_of).collect()),
    })
}

fn branches_of(kinds: &[TypeIndex], names: &[Arc<str>]) -> Vec<Branch> {
    let mut taken: HashSet<&str> = HashSet::new();
    let branches = kinds.iter().enumerate().map(|(position, &kind)| {
        let is_first = taken.insert(&names[kind]);
        let name = if is_first { Arc::clone(&names[kind]) } else { position.to_string().into() };
        Branch { kind, name, naming: Naming::Always }
    });
    branches.collect()
}

fn field_of(tree::Field { name, kind, mut default, doc, .. }: tree::Field) -> Field {
    default.iter_mut().for_each(|default| default.sort_keys(str::cmp));
    let has_notes = default.is_some() || doc.is_some();
    let notes = has_notes.then(|| Box::new(FieldNotes { default, doc: doc.map(Box::from) }));
    Field { name: name.into(), kind, notes }
}

/// Resolves a logical type. As the Avro specification requires, one that is unknown or does not
/// match its underlying type is ignored.
pub fn logical_type(kind: &tree::Type) -> Option<Type> {
    let time = |units_a_second| Type::Time { units_a_second };
    let timestamp = |units_a_second, zone| Type::Timestamp { units_a_second, zone };
    let number = |name| kind.properties.find(name).map_or(Some(0), Value::as_unsigned);
    let size = if let Shape::Fixed(size) = kind.shape { Some(size) } else { None };
    Some(match (kind.properties.find("logicalType")?.as_str()?, kind.shape.keyword()) {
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
            let precision = number("precision").filter(|digits| *digits > 0)?;
            let scale = number("scale").filter(|scale| *scale <= precision.min(MAX_SCALE))?;
            Type::Decimal { scale: scale.cast_signed(), precision, size }
        }
        ("big-decimal", "bytes") => Type::BigDecimal,
        ("uuid", "fixed") if size == Some(16) => Type::Uuid,
        ("duration", "fixed") if size == Some(12) => Type::Duration,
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

    #[test]
    fn schemas_that_java_rejects_still_decode() {
        let twice = r#"[{"type":"fixed","name":"F","size":2},
            {"type":"fixed","name":"F","size":1,"aliases":7},"F"]"#;
        for (kind, bytes, expected) in [
            (r#"{"type":{"type":"int"}}"#, &[2][..], "1"),
            (r#""int","order":"any"},{"name":"f","type":"int""#, &[2, 4], r#"1,"f":2"#),
            (r#""float","default":"none""#, &[0; 4], "0.0"),
            (r#"{"type":"enum","name":"int","symbols":["A","A"],"default":"B"}"#, &[2], r#""A""#),
            (twice, &[4, 0], r#"{"2":"AA=="}"#),
        ] {
            assert_eq!(field(kind, bytes), format!(r#"{{"f":{expected}}}"#), "{kind}");
        }
        assert_eq!(display(&["int"], &[2]).unwrap(), "1");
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
