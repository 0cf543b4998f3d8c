//! Encodes the default of an Avro field. A schema gives it in Avro's own JSON form, in which bytes
//! are Latin-1 and logical types have the form of their underlying type.

use serde_json::Value;

use super::schema::{AvroSchema, Type, TypeIndex};
use crate::scalars::output::{put_long, put_sized};

const MAX_DEPTH: usize = 64;
/// The maximum work for one default, in units of about one byte. Defaults may use other defaults.
const MAX_WORK: usize = 256 << 10;
/// The work for a value, apart from its content.
const VALUE_WORK: usize = 16;

impl AvroSchema {
    /// Appends the default of a field of a record, and adds to `work`. Returns false if the field
    /// has no default that matches its type.
    pub fn put_default(
        &self,
        record: TypeIndex,
        position: usize,
        out: &mut Vec<u8>,
        work: &mut usize,
    ) -> bool {
        let mut writer = DefaultWriter { schema: self, out: Vec::new(), work: 0 };
        let is_valid = writer.field(record, position, None, 0).is_some();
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
    fn field(
        &mut self,
        record: TypeIndex,
        position: usize,
        given: Option<&Value>,
        depth: usize,
    ) -> Option<()> {
        let schema = self.schema;
        let Type::Record(fields) = schema.types.get(record)? else { return None };
        let value = given.or_else(|| schema.notes.get(&(record, position))?.default.as_ref())?;
        self.value(fields.get(position)?.1, value, depth + 1)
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
                    self.value(*branch, value, depth + 1)
                });
            }
            Type::Record(fields) => {
                let given = value.as_object()?;
                for (position, (name, _)) in fields.iter().enumerate() {
                    self.field(index, position, given.get(&**name), depth)?;
                }
            }
            Type::Array(kind) => {
                let items = value.as_array()?;
                self.blocks(items.iter().map(|item| (None, item)), *kind, depth)?;
            }
            Type::Map(kind) => {
                let entries = value.as_object()?.iter();
                self.blocks(entries.map(|(key, item)| (Some(&**key), item)), *kind, depth)?;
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
    let float = || {
        value.as_f64().or_else(|| value.as_str()?.parse().ok().filter(|it: &f64| !it.is_finite()))
    };
    match *kind {
        Type::Null => value.as_null()?,
        Type::Boolean => out.push(value.as_bool()?.into()),
        Type::Int | Type::Date => put_long(out, i32::try_from(value.as_i64()?).ok()?.into()),
        Type::Long | Type::Time { .. } | Type::Timestamp { .. } => put_long(out, value.as_i64()?),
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
