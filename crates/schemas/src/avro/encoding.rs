//! Converts JSON to binary Avro: the form that [`super::schema`] writes, Avro's own form of unions,
//! times with an offset, and times and decimals as numbers. A missing field gets its default.
//!
//! A value without the name of its branch must fit only one branch of a union. The exception is a
//! number, which means the same in every numeric type: it gets the first that does not round it.

use super::schema::{AvroSchema, Branch, Field, Naming, Type, TypeIndex};
use crate::decode_failure::DecodeFailure;
use crate::json::Document;
use crate::json::input::{Json, WorkBudget, expected, parse_input};
use crate::scalars::calendar;
use crate::scalars::decimal::Decimal;
use crate::scalars::output::{put_long, put_sized};

/// The work for a decimal, which has a bounded number of digits.
const DECIMAL_WORK: usize = 1_000;

/// How a string stands for a type that is stored as `bytes` or `fixed`. The text does not reveal
/// it: `"1250"` is valid in both forms.
#[derive(Clone, Copy, PartialEq)]
enum ByteForm {
    /// Base64, or the text of a logical type.
    Readable,
    /// One character for each byte, as in Avro's JSON encoding.
    Latin1,
}

/// How well a branch suits a value, the best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    ExactNumber,
    IntegerAsFloat,
    RoundedNumber,
    Other,
}

struct AvroWriter<'a> {
    schema: &'a AvroSchema,
    form: ByteForm,
    out: Vec<u8>,
    budget: &'a mut WorkBudget,
    /// Whether a value has two readings. The unions around it must not try other branches then.
    has_tie: bool,
}

impl AvroSchema {
    pub fn encode(&self, json: &str) -> Result<Vec<u8>, DecodeFailure> {
        self.encode_form(json, ByteForm::Readable)
    }

    /// Like [`Self::encode`], but reads bytes as Avro's JSON encoding has them.
    pub fn encode_avro_json(&self, json: &str) -> Result<Vec<u8>, DecodeFailure> {
        self.encode_form(json, ByteForm::Latin1)
    }

    fn encode_form(&self, json: &str, form: ByteForm) -> Result<Vec<u8>, DecodeFailure> {
        let document = parse_input(json)?;
        let value = &Json::of(document.root());
        if let Some(bytes) = self.types.get(self.root).and_then(|it| bytes_of(it, value, form)) {
            // For a schema that is just `bytes`, Confluent's serializers write no length.
            return bytes;
        }
        let budget = &mut WorkBudget::default();
        let mut writer = AvroWriter { schema: self, form, out: Vec::new(), budget, has_tie: false };
        writer.write(self.root, value)?;
        Ok(writer.out)
    }

    /// Returns the position of the branch that a value without a name is encoded with.
    pub(super) fn select_branch(
        &self,
        branches: &[Branch],
        json: &Document<'_>,
        budget: &mut WorkBudget,
    ) -> Option<usize> {
        let form = ByteForm::Readable;
        let mut writer = AvroWriter { schema: self, form, out: Vec::new(), budget, has_tie: false };
        writer.write_unnamed(branches, &Json::of(json.root())).ok()
    }
}

impl AvroWriter<'_> {
    fn write(&mut self, index: TypeIndex, value: &Json<'_>) -> Result<(), DecodeFailure> {
        let types = &self.schema.types;
        let kind = types.get(index).ok_or("a type is missing")?;
        let steps = match kind {
            Type::Enum(symbols) => symbols.len(),
            Type::Record(fields) => fields.len(),
            Type::Union(branches) => branches.len(),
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
            _ => return write_scalar(kind, value, self.form, &mut self.out),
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
        let missing = |name: &str| Err(format!("the field {name:?} is missing").into());
        // The names rule out a branch of a union before any value can cause a tie.
        let mut pairs = fields.iter().zip(&values);
        if let Some((field, _)) = pairs.find(|(it, value)| value.is_none() && !it.has_default()) {
            return missing(&field.name);
        }
        for (field @ Field { name, kind, .. }, value) in fields.iter().zip(values) {
            if let Some(value) = value {
                self.write(*kind, &value).map_err(|error| error.within(name))?;
                continue;
            }
            let mut work = 0;
            let has_default = self.schema.put_default(field, &mut self.out, &mut work);
            self.budget.spend(&Json::Null, work)?;
            if !has_default {
                return missing(name);
            }
        }
        Ok(())
    }

    /// A full name takes precedence over a field or a key, if values need it for their spelling or
    /// the form is Avro's own. A name without its namespace comes last.
    fn write_union(&mut self, branches: &[Branch], value: &Json<'_>) -> Result<(), DecodeFailure> {
        let only = if let Json::Object(it) = value {
            it.members().next().filter(|_| it.count() == 1)
        } else {
            None
        };
        let Some((name, inner)) = only else {
            return self.write_unnamed(branches, value).map(drop);
        };
        let inner = &Json::of(inner);
        if let Some(position) = branches.iter().position(|it| *it.name == *name) {
            let named = &branches[position];
            return match self.write_named(branches, position, inner) {
                Ok(()) if (named.naming, self.form) == (Naming::Never, ByteForm::Readable) => {
                    match self.write_unnamed(branches, value) {
                        Ok(other) => Err(self.tie(&branches[other], named)),
                        Err(error) if self.must_stop() => Err(error),
                        Err(_) => Ok(()),
                    }
                }
                Err(error) if !self.must_stop() => {
                    self.write_unnamed(branches, value).map(drop).map_err(|_| error)
                }
                result => result,
            };
        }
        let Err(error) = self.write_unnamed(branches, value) else { return Ok(()) };
        let is_short_for =
            |it: &Branch| it.name.strip_suffix(name).is_some_and(|it| it.ends_with('.'));
        let mut positions = (0..branches.len()).filter(|it| is_short_for(&branches[*it]));
        match (positions.next(), positions.next()) {
            _ if self.must_stop() => Err(error),
            (Some(position), None) => self.write_named(branches, position, inner),
            (Some(one), Some(other)) => Err(self.tie(&branches[one], &branches[other])),
            (None, _) => Err(error),
        }
    }

    fn write_named(
        &mut self,
        branches: &[Branch],
        position: usize,
        value: &Json<'_>,
    ) -> Result<(), DecodeFailure> {
        let Branch { name, naming, .. } = &branches[position];
        // Only Avro's own encoders name such a branch, and they do not write base64.
        if (&**name, *naming, self.form) == ("bytes", Naming::Never, ByteForm::Readable)
            && matches!(value, Json::Text(text) if !text.is_empty())
        {
            return Err(expected(r#"the value without {"bytes": …} around it"#));
        }
        self.write_branch(branches, position, value)
    }

    /// Returns the position of the branch. Writes nothing if no branch accepts the value.
    fn write_unnamed(
        &mut self,
        branches: &[Branch],
        value: &Json<'_>,
    ) -> Result<usize, DecodeFailure> {
        self.budget.spend(&Json::Null, branches.len() * value.number_length())?;
        let kinds = branches.iter().map(|it| &self.schema.types[it.kind]).enumerate();
        let kinds = kinds.filter(|it| matches!(it.1, Type::Null) == matches!(value, Json::Null));
        let mut ranked: Vec<_> = kinds.map(|(position, it)| (fit(it, value), position)).collect();
        ranked.sort_by_key(|(fit, _)| *fit);
        let mut selected: Option<usize> = None;
        for &(fit, position) in &ranked {
            match (self.write_branch(branches, position, value), selected) {
                (Ok(()), Some(first)) => {
                    return Err(self.tie(&branches[first], &branches[position]));
                }
                (Ok(()), None) if fit != Fit::Other => return Ok(position),
                (Ok(()), None) => selected = Some(position),
                // An optional field gets the error of its only other type.
                (Err(error), _) if self.must_stop() || ranked.len() == 1 => return Err(error),
                (Err(_), _) => {}
            }
        }
        selected.ok_or_else(|| {
            let hint = ranked.first().map(|(_, position)| {
                format!("; for the reason, name one, as in {{{:?}: …}}", branches[*position].name)
            });
            format!("no type of the union accepts the value{}", hint.unwrap_or_default()).into()
        })
    }

    /// Writes nothing if it fails.
    fn write_branch(
        &mut self,
        branches: &[Branch],
        position: usize,
        value: &Json<'_>,
    ) -> Result<(), DecodeFailure> {
        let start = self.out.len();
        put_long(&mut self.out, position as i64);
        self.write(branches[position].kind, value).inspect_err(|_| self.out.truncate(start))
    }

    fn tie(&mut self, one: &Branch, other: &Branch) -> DecodeFailure {
        self.has_tie = true;
        let (one, other) = (&one.name, &other.name);
        format!("the value fits both {one} and {other}; name its type, as in {{{one:?}: …}}").into()
    }

    fn must_stop(&self) -> bool {
        self.has_tie || self.budget.is_exhausted()
    }
}

fn fit(kind: &Type, value: &Json<'_>) -> Fit {
    let Json::Number(text) = value else { return Fit::Other };
    let as_float = || text.parse::<f32>().ok()?.to_string().parse::<f64>().ok();
    match kind {
        Type::Float if as_float() != text.parse::<f64>().ok() => Fit::RoundedNumber,
        Type::Float | Type::Double if !text.contains(['.', 'e', 'E']) => Fit::IntegerAsFloat,
        Type::Int | Type::Long | Type::Float | Type::Double => Fit::ExactNumber,
        _ => Fit::Other,
    }
}

fn write_scalar(
    kind: &Type,
    value: &Json<'_>,
    form: ByteForm,
    out: &mut Vec<u8>,
) -> Result<(), DecodeFailure> {
    if let Some(bytes) = bytes_of(kind, value, form) {
        put_sized(out, &bytes?);
        return Ok(());
    }
    let is_latin1 = form == ByteForm::Latin1 && matches!(value, Json::Text(_));
    let fixed = |size: u64| match if is_latin1 { latin1(value) } else { value.bytes() }? {
        bytes if bytes.len() as u64 == size => Ok(bytes),
        _ => Err(expected(&format!("exactly {size} bytes"))),
    };
    match *kind {
        Type::Null if matches!(value, Json::Null) => {}
        Type::Null => return Err(expected("null")),
        Type::Boolean => out.push(value.boolean()?.into()),
        Type::Float => out.extend(value.float::<f32>()?.to_le_bytes()),
        Type::Double => out.extend(value.float::<f64>()?.to_le_bytes()),
        Type::String => put_sized(out, value.text()?.as_bytes()),
        Type::Decimal { size: Some(size), .. } if is_latin1 => out.extend(fixed(size)?),
        Type::Uuid if is_latin1 => out.extend(fixed(16)?),
        Type::Duration if is_latin1 => out.extend(fixed(12)?),
        Type::Decimal { scale, precision, size: Some(size) } => {
            let bytes = scaled_decimal(value, scale, precision)?.fixed_bytes(size);
            out.extend(bytes.ok_or_else(|| expected(&format!("a decimal of {size} bytes")))?);
        }
        Type::Uuid => out.extend(value.parsed("a UUID", parse_uuid)?.to_be_bytes()),
        Type::Duration => {
            let parts = value.parsed("a duration such as \"P1M2DT3.004S\"", parse_duration)?;
            out.extend(parts.into_iter().flat_map(u32::to_le_bytes));
        }
        Type::Fixed(size) => out.extend(fixed(size)?),
        _ => put_long(out, long_of(kind, value)?),
    }
    Ok(())
}

/// Converts a value whose type is stored as an int or a long.
fn long_of(kind: &Type, value: &Json<'_>) -> Result<i64, DecodeFailure> {
    let is_number = matches!(value, Json::Number(_));
    let int = || value.integer::<i32>("int").map(i64::from);
    match *kind {
        Type::Int => int(),
        Type::Date | Type::Time { units_a_second: 1_000 } if is_number => int(),
        Type::Date => value.parsed("a date such as \"2026-05-04\"", |text| {
            calendar::parse_date(text).filter(|days| i32::try_from(*days).is_ok())
        }),
        Type::Time { units_a_second } if !is_number => {
            let parse = |text: &str| calendar::parse_time(text, units_a_second);
            value.parsed("a time such as \"13:30:00\"", parse)
        }
        Type::Timestamp { units_a_second, zone } if !is_number => {
            let parse = |text: &str| {
                let (local, offset) =
                    if zone.is_empty() { (text, 0) } else { calendar::split_offset(text)? };
                let units = calendar::parse_timestamp(local, units_a_second)?;
                i64::try_from(units - i128::from(offset * units_a_second)).ok()
            };
            let (digits, offset) =
                (units_a_second.ilog10(), if zone.is_empty() { "no" } else { "an" });
            let form = format!(
                "a time such as \"2026-05-04T13:30:00{zone}\", with {offset} offset and at most \
                 {digits} decimal places"
            );
            value.parsed(&form, parse)
        }
        Type::Enum(ref symbols) => value.parsed("a symbol of the enum", |text| {
            (0..).zip(symbols).find_map(|(index, symbol)| (**symbol == *text).then_some(index))
        }),
        _ => value.integer("long"),
    }
}

/// Converts a value whose type is stored as `bytes`; `None` for any other type.
fn bytes_of(
    kind: &Type,
    value: &Json<'_>,
    form: ByteForm,
) -> Option<Result<Vec<u8>, DecodeFailure>> {
    Some(match *kind {
        Type::Bytes | Type::Decimal { size: None, .. } | Type::BigDecimal
            if form == ByteForm::Latin1 && matches!(value, Json::Text(_)) =>
        {
            latin1(value)
        }
        Type::Bytes => value.bytes(),
        Type::Decimal { scale, precision, size: None } => {
            scaled_decimal(value, scale, precision).map(|decimal| decimal.bytes())
        }
        Type::BigDecimal => value.decimal().map(|decimal| {
            let mut bytes = Vec::new();
            put_sized(&mut bytes, &decimal.bytes());
            put_long(&mut bytes, decimal.scale.into());
            bytes
        }),
        _ => return None,
    })
}

fn latin1(value: &Json<'_>) -> Result<Vec<u8>, DecodeFailure> {
    value.parsed("bytes as characters up to \\u00ff", |text| {
        text.chars().map(|it| u8::try_from(it).ok()).collect()
    })
}

fn scaled_decimal(value: &Json<'_>, scale: i64, precision: u64) -> Result<Decimal, DecodeFailure> {
    let decimal = value.decimal()?.with_scale(scale);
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
    use crate::json::JsonWriter;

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

    const EVENTS: &str = r#"[
        {"type":"record","name":"shop.Created","fields":[{"name":"id","type":"int"},
            {"name":"note","type":["null","string"],"default":null}]},
        {"type":"record","name":"shop.Cancelled","fields":[{"name":"id","type":"int"}]}]"#;

    #[test]
    fn only_an_ambiguous_branch_is_printed_with_its_name() {
        for (schema, json) in [
            (EVENTS, r#"{"id":7,"note":"x"}"#),
            (EVENTS, r#"{"shop.Cancelled":{"id":7}}"#),
            (r#"["string","double"]"#, r#""x""#),
            (r#"["string","double"]"#, r#"{"double":"NaN"}"#),
            (r#"["int","long"]"#, r#"{"long":7}"#),
        ] {
            let (schema, mut out) = (AvroSchema::parse(&[schema]).unwrap(), JsonWriter::new(1_000));
            schema.write(&schema.encode(json).unwrap(), &mut out).unwrap();
            assert_eq!(out.finish(), json);
        }
    }

    #[test]
    fn a_tie_is_rejected() {
        let error = encode(EVENTS, r#"{"id":7}"#).unwrap_err();
        assert!(error.contains("fits both shop.Created and shop.Cancelled"), "{error}");
    }

    #[test]
    fn a_key_is_not_taken_for_the_name_of_a_branch() {
        let schema =
            AvroSchema::parse(&[r#"["string",{"type":"map","values":"string"}]"#]).unwrap();
        let error = schema.encode(r#"{"string":"x"}"#).unwrap_err().to_string();
        assert!(error.contains("fits both map and string"), "{error}");
        assert_eq!(schema.encode_avro_json(r#"{"string":"x"}"#), Ok(vec![0, 2, b'x']));
    }

    #[test]
    fn other_spellings_have_the_same_bytes() {
        let instant = r#"{"type":"long","logicalType":"timestamp-millis"}"#;
        for (schema, json, printed) in [
            (EVENTS, r#"{"Created":{"id":7,"note":{"string":"x"}}}"#, r#"{"id":7,"note":"x"}"#),
            (instant, r#""1970-01-01T02:00:01+02:00""#, r#""1970-01-01T00:00:01Z""#),
            (instant, r#""1969-12-31 23:30:01-0030""#, r#""1970-01-01T00:00:01Z""#),
            (instant, "1000", r#""1970-01-01T00:00:01Z""#),
            (r#"{"type":"int","logicalType":"date"}"#, "1", r#""1970-01-02""#),
            (PRICE, "1.25E+1", r#""12.50""#),
        ] {
            assert_eq!(encode(schema, json), Ok(encode(schema, printed).unwrap()), "{json}");
        }
    }

    #[test]
    fn bytes_in_avros_own_form_are_not_taken_for_digits() {
        let schema = AvroSchema::parse(&[&format!(r#"["null",{PRICE}]"#)]).unwrap();
        assert_eq!(schema.encode_avro_json(r#"{"bytes":"2"}"#), Ok(vec![2, 2, b'2']));
        assert!(schema.encode(r#"{"bytes":"2"}"#).is_err());
    }

    #[test]
    fn nested_unions_take_bounded_time() {
        let schema = r#"{"type":"record","name":"r","fields":[{"name":"f","type":["r","r"]}]}"#;
        let json = format!("{}1{}", r#"{"f":"#.repeat(60), "}".repeat(60));
        assert!(encode(schema, &json).unwrap_err().contains("too many parts"));
    }
}
