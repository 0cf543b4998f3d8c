//! Encodes the default of an Avro field. A schema gives it in Avro's own JSON form, in which bytes
//! are Latin-1 and logical types have the form of their underlying type.

use super::schema::{AvroSchema, Field, Type, TypeIndex};
use super::syntax::value::{Members, Value};
use crate::scalars::output::{put_long, put_sized};

const MAX_DEPTH: usize = 64;
/// The maximum work for one default, in units of about one byte. Defaults may use other defaults.
const MAX_WORK: usize = 256 << 10;
/// The work for a value, apart from its content.
const VALUE_WORK: usize = 16;

impl AvroSchema {
    /// Appends the default of a field of a record, and adds to `work`. Returns false if the field
    /// has no default that matches its type.
    pub fn put_default(&self, field: &Field, out: &mut Vec<u8>, work: &mut usize) -> bool {
        let mut writer = DefaultWriter { schema: self, out: Vec::new(), work: 0 };
        let is_valid = writer.field(field, None, 0).is_some();
        *work += writer.work;
        if is_valid {
            out.append(&mut writer.out);
        }
        is_valid
    }
}

struct DefaultWriter<'a> {
    schema: &'a AvroSchema,
    out: Vec<u8>,
    work: usize,
}

impl DefaultWriter<'_> {
    fn field(&mut self, field: &Field, given: Option<&Value>, depth: usize) -> Option<()> {
        let value = given.or_else(|| field.notes.as_ref()?.default.as_ref())?;
        self.value(field.kind, value, depth + 1)
    }

    fn value(&mut self, index: TypeIndex, value: &Value, depth: usize) -> Option<()> {
        self.work += VALUE_WORK + value.as_str().map_or(0, str::len);
        let schema = self.schema;
        match schema.types.get(index).filter(|_| depth < MAX_DEPTH && self.work < MAX_WORK)? {
            Type::Union(branches) => {
                let start = self.out.len();
                return (0..).zip(branches).find_map(|(position, branch)| {
                    self.out.truncate(start);
                    put_long(&mut self.out, position);
                    self.value(branch.kind, value, depth + 1)
                });
            }
            Type::Record(fields) => {
                let Value::Object(Members(given)) = value else { return None };
                for field in fields {
                    let found = given.binary_search_by(|(key, _)| key.as_str().cmp(&field.name));
                    self.field(field, found.ok().map(|index| &given[index].1), depth)?;
                }
            }
            Type::Array(kind) => {
                let Value::Array(items) = value else { return None };
                self.blocks(items.iter().map(|item| (None, item)), *kind, depth)?;
            }
            Type::Map(kind) => {
                let Value::Object(Members(all)) = value else { return None };
                self.blocks(all.iter().map(|(key, item)| (Some(&**key), item)), *kind, depth)?;
            }
            Type::Enum(symbols) => {
                self.work += symbols.len();
                let position = symbols.iter().position(|it| Some(&**it) == value.as_str())?;
                put_long(&mut self.out, position as i64);
            }
            kind => put_scalar(kind, value, &mut self.out)?,
        }
        Some(())
    }

    fn blocks<'v>(
        &mut self,
        items: impl ExactSizeIterator<Item = (Option<&'v str>, &'v Value)>,
        kind: TypeIndex,
        depth: usize,
    ) -> Option<()> {
        if items.len() > 0 {
            put_long(&mut self.out, items.len() as i64);
        }
        for (key, item) in items {
            if let Some(key) = key {
                self.work += key.len();
                put_sized(&mut self.out, key.as_bytes());
            }
            self.value(kind, item, depth + 1)?;
        }
        self.out.push(0);
        Some(())
    }
}

fn put_scalar(kind: &Type, value: &Value, out: &mut Vec<u8>) -> Option<()> {
    let bytes =
        || value.as_str()?.chars().map(|it| u8::try_from(it).ok()).collect::<Option<Vec<_>>>();
    let fixed = |size: u64| bytes().filter(|bytes| bytes.len() as u64 == size);
    // Infinity and NaN are strings.
    let float = || match value {
        Value::Integer(number) => Some(*number as f64),
        Value::BigInteger(digits) => digits.parse().ok(),
        Value::Double(number) => Some(*number),
        _ => value.as_str()?.parse().ok().filter(|it: &f64| !it.is_finite()),
    };
    match *kind {
        Type::Null => matches!(value, Value::Null).then_some(())?,
        Type::Boolean => {
            out.push(if let Value::Bool(it) = *value { it.into() } else { return None })
        }
        Type::Int | Type::Date => put_long(out, value.as_int()?.into()),
        Type::Long | Type::Time { .. } | Type::Timestamp { .. } => put_long(out, value.as_long()?),
        Type::Float => out.extend((float()? as f32).to_le_bytes()),
        Type::Double => out.extend(float()?.to_le_bytes()),
        Type::String => put_sized(out, value.as_str()?.as_bytes()),
        Type::Fixed(size) | Type::Decimal { size: Some(size), .. } => out.extend(fixed(size)?),
        Type::Uuid => out.extend(fixed(16)?),
        Type::Duration => out.extend(fixed(12)?),
        _ => put_sized(out, &bytes()?),
    }
    Some(())
}
