//! Checks that bytes are a value of an Avro schema, without converting it. It allocates only for an
//! error, and an error contains no data.

use milena_base::protobuf::Input;

use super::schema::{AvroSchema, Field, Type, TypeIndex, sized};
use crate::decode_failure::DecodeFailure;

/// The maximum nesting depth of records, arrays and maps.
const MAX_DEPTH: usize = 128;
/// A value may take no bytes. A record may have this many values, and more for each byte.
const BASE_VALUES: usize = 10_000;
const VALUES_PER_BYTE: usize = 64;

impl AvroSchema {
    pub fn check(&self, bytes: &[u8]) -> Result<(), DecodeFailure> {
        // For a schema that is just `bytes`, Confluent's serializers write no length.
        match self.types.get(self.root) {
            Some(Type::Bytes | Type::Decimal { size: None, .. }) => return Ok(()),
            Some(Type::BigDecimal) => return check_big_decimal(bytes),
            _ => {}
        }
        let values_left = BASE_VALUES + self.types.len() + VALUES_PER_BYTE * bytes.len();
        let mut checker = AvroChecker { types: &self.types, input: Input(bytes), values_left };
        checker.value(self.root, 0)?;
        match checker.input.0.len() {
            0 => Ok(()),
            count => Err(format!("there are {count} trailing bytes").into()),
        }
    }
}

struct AvroChecker<'a> {
    types: &'a [Type],
    input: Input<'a>,
    values_left: usize,
}

impl AvroChecker<'_> {
    fn value(&mut self, index: TypeIndex, depth: usize) -> Result<(), DecodeFailure> {
        let (Some(kind), 1..) = (self.types.get(index), self.values_left) else {
            return Err("it has too many values for its size".into());
        };
        self.values_left -= 1;
        match kind {
            Type::Union(branches) => {
                let branch = choose(branches, &mut self.input, "a union has no such type")?;
                self.value(branch.kind, depth)
            }
            Type::Array(_) | Type::Map(_) | Type::Record(_) if depth == MAX_DEPTH => {
                Err(format!("it is nested more than {MAX_DEPTH} levels deep").into())
            }
            Type::Array(items) => self.blocks(*items, false, depth + 1),
            Type::Map(values) => self.blocks(*values, true, depth + 1),
            Type::Record(fields) => {
                for Field { name, kind, .. } in fields {
                    self.value(*kind, depth + 1).map_err(|error| error.within(name))?;
                }
                Ok(())
            }
            _ => check_scalar(kind, &mut self.input),
        }
    }

    fn blocks(&mut self, item: TypeIndex, is_map: bool, depth: usize) -> Result<(), DecodeFailure> {
        loop {
            let count = self.input.zigzag()?;
            if count == 0 {
                return Ok(());
            }
            let size = if count < 0 { Some(self.input.zigzag()?) } else { None };
            let bytes_before = self.input.0.len();
            for _ in 0..count.unsigned_abs() {
                if is_map {
                    check_scalar(&Type::String, &mut self.input)?;
                }
                self.value(item, depth)?;
            }
            // A reader that skips the block relies on its size.
            if size.is_some_and(|size| size != (bytes_before - self.input.0.len()) as i64) {
                return Err("a block has the wrong size".into());
            }
        }
    }
}

fn check_scalar(kind: &Type, input: &mut Input<'_>) -> Result<(), DecodeFailure> {
    let require = |holds, error: &'static str| if holds { Ok(()) } else { Err(error.into()) };
    match *kind {
        Type::Boolean => require(input.array::<1>()? <= [1], "a boolean is neither 0 nor 1"),
        Type::Int | Type::Date | Type::Time { units_a_second: 1_000 } => {
            require(i32::try_from(input.zigzag()?).is_ok(), "an int is out of range")
        }
        Type::Long | Type::Time { .. } | Type::Timestamp { .. } => Ok(input.varint().map(drop)?),
        Type::Bytes | Type::Decimal { size: None, .. } => sized(input).map(drop),
        Type::String => require(str::from_utf8(sized(input)?).is_ok(), "a string is not UTF-8"),
        Type::BigDecimal => check_big_decimal(sized(input)?),
        Type::Enum(ref it) => choose(it, input, "an enum has no such symbol").map(drop),
        Type::Float => Ok(input.take(4).map(drop)?),
        Type::Double => Ok(input.take(8).map(drop)?),
        Type::Duration => Ok(input.take(12).map(drop)?),
        Type::Uuid => Ok(input.take(16).map(drop)?),
        Type::Fixed(size) | Type::Decimal { size: Some(size), .. } => {
            Ok(input.take(size).map(drop)?)
        }
        Type::Null | Type::Union(_) | Type::Array(_) | Type::Map(_) | Type::Record(_) => Ok(()),
    }
}

fn check_big_decimal(bytes: &[u8]) -> Result<(), DecodeFailure> {
    let mut parts = Input(bytes);
    sized(&mut parts)?;
    parts.zigzag()?;
    if parts.is_empty() { Ok(()) } else { Err("a decimal has trailing bytes".into()) }
}

/// Reads an index into a list.
fn choose<'a, T>(
    list: &'a [T],
    input: &mut Input<'_>,
    error: &'static str,
) -> Result<&'a T, DecodeFailure> {
    let index = usize::try_from(input.zigzag()?).ok();
    index.and_then(|index| list.get(index)).ok_or_else(|| error.into())
}
