//! Converts JSON in the form that [`super::schema`] writes back to binary Avro. A union gets the
//! first of its types that accepts the value, preferably without rounding it. A missing field gets
//! its default.

use milena_base::sort::StableSort;

use super::schema::{AvroSchema, Field, Type, TypeIndex};
use crate::decode_failure::DecodeFailure;
use crate::json::input::{Json, WorkBudget, expected, parse_input};
use crate::scalars::calendar;
use crate::scalars::decimal::Decimal;
use crate::scalars::output::{put_long, put_sized};

const DECIMAL: &str = "a decimal such as \"12.34\"";
/// The work for a decimal, which has a bounded number of digits.
const DECIMAL_WORK: usize = 1_000;

struct AvroWriter<'a> {
    schema: &'a AvroSchema,
    out: Vec<u8>,
    budget: WorkBudget,
}

impl AvroSchema {
    pub fn encode(&self, json: &str) -> Result<Vec<u8>, DecodeFailure> {
        let document = parse_input(json)?;
        let value = &Json::of(document.root());
        if let Some(bytes) = self.types.get(self.root).and_then(|root| bytes_of(root, value)) {
            // For a schema that is just `bytes`, Confluent's serializers write no length.
            return bytes;
        }
        let (out, budget) = (Vec::new(), WorkBudget::default());
        let mut writer = AvroWriter { schema: self, out, budget };
        writer.write(self.root, value)?;
        Ok(writer.out)
    }
}

impl AvroWriter<'_> {
    fn write(&mut self, index: TypeIndex, value: &Json<'_>) -> Result<(), DecodeFailure> {
        let types = &self.schema.types;
        let kind = types.get(index).ok_or("a type is missing")?;
        let steps = match kind {
            Type::Enum(symbols) => symbols.len(),
            Type::Record(fields) => fields.len(),
            Type::Union(branches) => branches.len() * value.number_length().max(1),
            Type::Decimal { .. } | Type::BigDecimal => DECIMAL_WORK,
            _ => 0,
        };
        self.budget.spend(value, steps)?;
        match kind {
            Type::Union(branches) => return self.write_union(branches, value),
            Type::Record(fields) => return self.write_record(fields, value),
            Type::Array(item_type) => {
                let array = value.array()?;
                self.start_block(array.count());
                array.items().try_for_each(|item| self.write(*item_type, &Json::of(item)))?;
            }
            Type::Map(value_type) => {
                let object = value.object()?;
                self.start_block(object.count());
                for (key, value) in object.members() {
                    put_sized(&mut self.out, key.as_bytes());
                    self.write(*value_type, &Json::of(value)).map_err(|error| error.within(key))?;
                }
            }
            _ => return write_scalar(kind, value, &mut self.out),
        }
        // An empty block ends an array or a map.
        self.out.push(0);
        Ok(())
    }

    fn start_block(&mut self, count: usize) {
        if count > 0 {
            put_long(&mut self.out, count as i64);
        }
    }

    fn write_record(&mut self, fields: &[Field], value: &Json<'_>) -> Result<(), DecodeFailure> {
        let mut given = value.fields()?;
        let values: Vec<_> = fields.iter().map(|field| given.take(&field.name)).collect();
        given.finish()?;
        for (field @ Field { name, kind, .. }, value) in fields.iter().zip(values) {
            if let Some(value) = value {
                self.write(*kind, &value).map_err(|error| error.within(name))?;
                continue;
            }
            let mut work = 0;
            let has_default = self.schema.put_default(field, &mut self.out, &mut work);
            self.budget.spend(&Json::Null, work)?;
            if !has_default {
                return Err(format!("the field {name:?} is missing").into());
            }
        }
        Ok(())
    }

    fn write_union(
        &mut self,
        branches: &[TypeIndex],
        value: &Json<'_>,
    ) -> Result<(), DecodeFailure> {
        let (start, mut errors) = (self.out.len(), Vec::new());
        let mut ranked = Vec::with_capacity(branches.len());
        for (position, branch) in (0..).zip(branches) {
            ranked.push((rounding(self.schema.types.get(*branch), value), position, *branch));
        }
        ranked.stable_sort_by_key(|(rank, ..)| *rank);
        for (_, position, branch) in ranked {
            put_long(&mut self.out, position);
            match self.write(branch, value) {
                Err(error) if !self.budget.is_exhausted() => {
                    errors.extend(
                        (!matches!(self.schema.types[branch], Type::Null)).then_some(error),
                    );
                }
                result => return result,
            }
            self.out.truncate(start);
        }
        // An optional field gets the error of its only other type.
        let only = errors.pop().filter(|_| errors.is_empty());
        Err(only.unwrap_or_else(|| "no type of the union accepts the value".into()))
    }
}

/// Ranks how much a type may change a value: integers belong in an integer type, and a `float` has
/// fewer digits than a `double`.
fn rounding(kind: Option<&Type>, value: &Json<'_>) -> u8 {
    let (Some(kind @ (Type::Float | Type::Double)), Json::Number(text)) = (kind, value) else {
        return 0;
    };
    let as_float = || text.parse::<f32>().ok()?.to_string().parse::<f64>().ok();
    if matches!(kind, Type::Float) && as_float() != text.parse::<f64>().ok() {
        return 2;
    }
    u8::from(!text.contains(['.', 'e', 'E']))
}

fn write_scalar(kind: &Type, value: &Json<'_>, out: &mut Vec<u8>) -> Result<(), DecodeFailure> {
    if let Some(bytes) = bytes_of(kind, value) {
        put_sized(out, &bytes?);
        return Ok(());
    }
    match *kind {
        Type::Null if matches!(value, Json::Null) => {}
        Type::Null => return Err(expected("null")),
        Type::Boolean => out.push(value.boolean()?.into()),
        Type::Float => out.extend(value.float::<f32>()?.to_le_bytes()),
        Type::Double => out.extend(value.float::<f64>()?.to_le_bytes()),
        Type::String => put_sized(out, value.text()?.as_bytes()),
        Type::Decimal { scale, precision, size: Some(size) } => {
            let bytes = scaled_decimal(value, scale, precision)?.fixed_bytes(size);
            out.extend(bytes.ok_or_else(|| expected(&format!("a decimal of {size} bytes")))?);
        }
        Type::Uuid => out.extend(value.parsed("a UUID", parse_uuid)?.to_be_bytes()),
        Type::Duration => {
            let parts = value.parsed("a duration such as \"P1M2DT3.004S\"", parse_duration)?;
            out.extend(parts.into_iter().flat_map(u32::to_le_bytes));
        }
        Type::Fixed(size) => match value.bytes()? {
            bytes if bytes.len() as u64 == size => out.extend(bytes),
            _ => return Err(expected(&format!("exactly {size} bytes"))),
        },
        _ => put_long(out, long_of(kind, value)?),
    }
    Ok(())
}

/// Converts a value whose type is stored as an int or a long.
fn long_of(kind: &Type, value: &Json<'_>) -> Result<i64, DecodeFailure> {
    match *kind {
        Type::Int => value.integer::<i32>("int").map(i64::from),
        Type::Date => value.parsed("a date such as \"2026-05-04\"", |text| {
            calendar::parse_date(text).filter(|days| i32::try_from(*days).is_ok())
        }),
        // A time outside of a day is displayed as its number.
        Type::Time { units_a_second } if !matches!(value, Json::Number(_)) => {
            let parse = |text: &str| calendar::parse_time(text, units_a_second);
            value.parsed("a time such as \"13:30:00\"", parse)
        }
        Type::Timestamp { units_a_second, zone } => {
            let parse =
                |text: &str| calendar::parse_timestamp(text.strip_suffix(zone)?, units_a_second);
            value.parsed(&format!("a time such as \"2026-05-04T13:30:00{zone}\""), parse)
        }
        Type::Enum(ref symbols) => value.parsed("a symbol of the enum", |text| {
            (0..).zip(symbols).find_map(|(index, symbol)| (**symbol == *text).then_some(index))
        }),
        _ => value.integer("long"),
    }
}

/// Converts a value whose type is stored as `bytes`; `None` for any other type.
fn bytes_of(kind: &Type, value: &Json<'_>) -> Option<Result<Vec<u8>, DecodeFailure>> {
    Some(match *kind {
        Type::Bytes => value.bytes(),
        Type::Decimal { scale, precision, size: None } => {
            scaled_decimal(value, scale, precision).map(|decimal| decimal.bytes())
        }
        Type::BigDecimal => value.parsed(DECIMAL, Decimal::parse).map(|decimal| {
            let mut bytes = Vec::new();
            put_sized(&mut bytes, &decimal.bytes());
            put_long(&mut bytes, decimal.scale.into());
            bytes
        }),
        _ => return None,
    })
}

fn scaled_decimal(value: &Json<'_>, scale: i64, precision: u64) -> Result<Decimal, DecodeFailure> {
    let decimal = value.parsed(DECIMAL, Decimal::parse)?.with_scale(scale);
    decimal.filter(|decimal| decimal.precision() <= precision).ok_or_else(|| {
        expected(&format!("at most {precision} digits, {scale} of them after the point"))
    })
}

fn parse_uuid(text: &str) -> Option<u128> {
    let digits = text.replace('-', "");
    let is_valid = digits.len() == 32 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    u128::from_str_radix(&digits, 16).ok().filter(|_| is_valid)
}

/// Returns the months, days and milliseconds.
fn parse_duration(text: &str) -> Option<[u32; 3]> {
    let (months, rest) = text.strip_prefix('P')?.strip_suffix('S')?.split_once('M')?;
    let (days, seconds) = rest.split_once("DT")?;
    let (seconds, fraction) = calendar::parse_seconds(seconds, 1_000)?;
    let millis = u32::try_from(seconds.checked_mul(1_000)?.checked_add(fraction)?).ok()?;
    Some([months.parse().ok()?, days.parse().ok()?, millis])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encode(schema: &str, json: &str) -> Result<Vec<u8>, String> {
        let schema = AvroSchema::parse(&[schema]).unwrap();
        schema.encode(json).map_err(|error| error.to_string())
    }

    const PRICE: &str = r#"{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}"#;

    #[test]
    fn a_value_that_does_not_match_names_its_field() {
        for (kind, value, reason) in [
            (r#""int""#, "2147483648", "an integer of the type int"),
            (r#""long""#, "1.5", "an integer of the type long"),
            (r#""float""#, "1e39", "a number within the range of its type"),
            (r#"["null","string"]"#, "7", "a string"),
            (r#"{"type":"enum","name":"e","symbols":["A"]}"#, r#""B""#, "a symbol of the enum"),
            (r#"{"type":"fixed","name":"x","size":2}"#, r#""AA==""#, "exactly 2 bytes"),
            (r#"{"type":"int","logicalType":"date"}"#, r#""2026-02-30""#, "a date"),
            (PRICE, r#""1.234""#, "at most 4 digits"),
            (PRICE, r#""100""#, "at most 4 digits"),
        ] {
            let schema = format!(
                r#"{{"type":"record","name":"r","fields":[{{"name":"f","type":{kind}}}]}}"#
            );
            let error = encode(&schema, &format!(r#"{{"f":{value}}}"#)).unwrap_err();
            assert!(error.contains(reason) && error.ends_with("in \"f\""), "{kind}: {error}");
        }
    }

    #[test]
    fn a_record_needs_exactly_its_fields() {
        let schema = r#"{"type":"record","name":"r","fields":[{"name":"f","type":"int"}]}"#;
        for (json, reason) in [
            ("{}", "the field \"f\" is missing"),
            (r#"{"g":1}"#, "the schema has no field \"g\""),
            (r#"{"f":1,"f":2}"#, "the field \"f\" appears twice"),
        ] {
            assert_eq!(encode(schema, json), Err(reason.to_owned()));
        }
    }

    #[test]
    fn a_union_does_not_round_a_number_that_another_type_holds() {
        let schema = r#"["float","double","long"]"#;
        for (json, position) in [("1.5", 0), ("0.1234567891", 1), ("7", 2), ("9007199254740993", 2)]
        {
            assert_eq!(encode(schema, json).unwrap()[0], 2 * position, "{json}");
        }
    }

    #[test]
    fn nested_unions_take_bounded_time() {
        let schema = r#"{"type":"record","name":"r","fields":[{"name":"f","type":["r","r"]}]}"#;
        let json = format!("{}1{}", r#"{"f":"#.repeat(60), "}".repeat(60));
        assert!(encode(schema, &json).unwrap_err().contains("too many parts"));
    }
}
