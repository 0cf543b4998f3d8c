//! Describes the fields of an Avro record, and makes up examples.

use milena_base::protobuf::Input;

use super::schema::{AvroSchema, Branch, Field, Naming, Type, TypeIndex};
use crate::decode_failure::DecodeFailure;
use crate::form::{self, FieldKind, FormField, MAX_PART_BYTES, RecordForm};
use crate::json::JsonWriter;

/// The example of a scalar is what these bytes decode to.
static ZEROS: [u8; 1_024] = [0; 1_024];

impl AvroSchema {
    pub fn form(&self) -> RecordForm {
        let fields = match &self.types[self.root] {
            Type::Record(fields) => &**fields,
            _ => &[],
        };
        let fields = fields.iter().map(|field @ Field { name, kind, notes }| {
            let mut default = Vec::new();
            let has_default = self.put_default(field, &mut default, &mut 0);
            let mut json = JsonWriter::new(MAX_PART_BYTES);
            let is_printed =
                has_default && self.write_type(*kind, &mut Input(&default), &mut json).is_ok();
            let doc = notes.as_ref().and_then(|it| it.doc.as_deref());
            FormField {
                name: name.to_string(),
                kind: self.field_kind(*kind),
                is_required: !has_default,
                is_nullable: self.branches(kind).1,
                default: is_printed.then(|| json.finish()),
                doc: doc.filter(|doc| doc.len() <= MAX_PART_BYTES).map(str::to_owned),
                example: form::field_example(&|out, levels| self.example(*kind, out, levels)),
            }
        });
        RecordForm::new(fields, &|out, levels| self.example(self.root, out, levels))
    }

    /// Returns the types that a value may have besides null, and whether it may be null.
    fn branches(&self, index: &TypeIndex) -> (Vec<TypeIndex>, bool) {
        let all = match &self.types[*index] {
            Type::Union(branches) => branches.iter().map(|it| it.kind).collect(),
            _ => vec![*index],
        };
        let others: Vec<_> =
            all.iter().copied().filter(|it| !matches!(self.types[*it], Type::Null)).collect();
        let is_nullable = others.len() < all.len();
        (others, is_nullable)
    }

    fn field_kind(&self, index: TypeIndex) -> FieldKind {
        let [only] = self.branches(&index).0[..] else { return FieldKind::Json };
        match &self.types[only] {
            Type::Boolean => FieldKind::Boolean,
            Type::Int | Type::Long => FieldKind::Integer,
            Type::Float | Type::Double => FieldKind::Number,
            Type::Enum(symbols) => FieldKind::from_symbols(symbols.iter().map(|it| &**it)),
            Type::Array(_) | Type::Map(_) | Type::Record(_) => FieldKind::Json,
            _ => FieldKind::Text,
        }
    }

    fn example(
        &self,
        index: TypeIndex,
        out: &mut JsonWriter,
        levels: usize,
    ) -> Result<(), DecodeFailure> {
        let below = levels.saturating_sub(1);
        match &self.types[index] {
            Type::Union(all) => {
                out.spend(all.len())?;
                let (others, is_nullable) = self.branches(&index);
                let first = all.iter().find(|it| others.first() == Some(&it.kind));
                match first.filter(|_| levels > 0 || !is_nullable) {
                    Some(Branch { kind, naming: Naming::Never | Naming::ByKey, .. }) => {
                        self.example(*kind, out, levels)
                    }
                    Some(Branch { kind, name, .. }) => out.nested(["{", "}"], |out| {
                        out.name(name)?;
                        self.example(*kind, out, levels)
                    }),
                    None => out.raw("null"),
                }
            }
            Type::Array(_) if levels == 0 => out.raw("[]"),
            Type::Map(_) if levels == 0 => out.raw("{}"),
            Type::Array(items) => out.nested(["[", "]"], |out| self.example(*items, out, below)),
            Type::Map(values) => out.nested(["{", "}"], |out| {
                out.name("key")?;
                self.example(*values, out, below)
            }),
            Type::Record(fields) => out.nested(["{", "}"], |out| {
                fields.iter().try_for_each(|Field { name, kind, .. }| {
                    out.name(name)?;
                    self.example(*kind, out, below)
                })
            }),
            Type::BigDecimal => out.string("0"),
            _ => self.write_type(index, &mut Input(&ZEROS), out),
        }
    }
}
