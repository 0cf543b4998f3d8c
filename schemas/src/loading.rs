//! Loads a schema and its references from `_schemas`, one record at a time.

use std::collections::{BTreeMap, BTreeSet};

use crate::decode_failure::DecodeFailure;
use crate::index::{SchemaIndex, SchemaRecord};
use crate::schema::{Schema, SchemaType};

/// The maximum number of schemas that one may reference, directly or transitively.
const MAX_REFERENCES: usize = 200;
/// The maximum size of a schema including its references, in bytes.
const MAX_BYTES: usize = 4 << 20;

struct Source {
    kind: SchemaType,
    text: String,
    /// Names and offsets of the schemas that it uses.
    references: Vec<(String, i64)>,
}

/// The parts of a schema that are known so far.
pub(crate) struct SchemaParts {
    root: i64,
    sources: BTreeMap<i64, Source>,
    /// The offsets of records that are still to be read.
    missing: BTreeSet<i64>,
    bytes: usize,
}

impl SchemaParts {
    /// Starts with the record at an offset of `_schemas`.
    pub fn of(root: i64) -> Self {
        Self { root, sources: BTreeMap::new(), missing: BTreeSet::from([root]), bytes: 0 }
    }

    /// Returns the offset of the next record to read; `None` once all are loaded.
    pub fn next(&self) -> Option<i64> {
        self.missing.first().copied()
    }

    /// Adds the value of the record at `offset`.
    pub fn add(
        &mut self,
        offset: i64,
        value: &[u8],
        index: &SchemaIndex,
    ) -> Result<(), DecodeFailure> {
        self.missing.remove(&offset);
        self.bytes += value.len();
        if self.bytes > MAX_BYTES {
            return Err(format!("it has more than {MAX_BYTES} bytes").into());
        }
        let record: SchemaRecord =
            serde_json::from_slice(value).map_err(|_| "its record in _schemas cannot be read")?;
        let kind = record.kind();
        let mut references = Vec::new();
        for reference in record.references.unwrap_or_default() {
            let (subject, version) = (&reference.subject, reference.version);
            let found = index.version(subject, version).ok_or_else(|| {
                format!("it refers to version {version} of {subject:?}, which does not exist")
            })?;
            references.push((reference.name, found.offset));
            if !self.sources.contains_key(&found.offset) && found.offset != offset {
                self.missing.insert(found.offset);
            }
        }
        self.sources.insert(offset, Source { kind, text: record.schema, references });
        if self.sources.len() + self.missing.len() > MAX_REFERENCES {
            return Err(format!("it refers to more than {MAX_REFERENCES} schemas").into());
        }
        Ok(())
    }

    /// Returns the size of the records that were read.
    pub fn bytes(&self) -> usize {
        // A schema that cannot be read also takes up space.
        self.bytes.max(1_000)
    }

    /// Builds the schema, once all records are loaded.
    pub fn finish(&self) -> Result<Schema, DecodeFailure> {
        let mut order = Vec::new();
        self.visit(("", self.root), &mut BTreeSet::new(), &mut order);
        let root = self.sources.get(&self.root).ok_or("its record is missing")?;
        order.pop();
        Schema::parse(root.kind, &order, &root.text)
    }

    /// Appends a schema to the list after the schemas that it references.
    fn visit<'a>(
        &'a self,
        (name, offset): (&'a str, i64),
        seen: &mut BTreeSet<i64>,
        order: &mut Vec<(&'a str, &'a str)>,
    ) {
        if let Some(source) = self.sources.get(&offset)
            && seen.insert(offset)
        {
            for (name, offset) in &source.references {
                self.visit((name, *offset), seen, order);
            }
            order.push((name, &source.text));
        }
    }
}
