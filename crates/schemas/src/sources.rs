//! Collects the texts of a schema and of its references, one at a time.

use serde::{Deserialize, Serialize};

use crate::context;
use crate::decode_failure::DecodeFailure;

/// The maximum number of schemas that one may reference, directly or transitively.
pub const MAX_REFERENCES: usize = 200;
/// The maximum size of a schema including its references, in bytes.
pub(crate) const MAX_BYTES: usize = 4 << 20;
pub const MAX_SUBJECT_BYTES: usize = 1_000;

/// A schema, as a record of `_schemas` or a response of a registry has it.
#[derive(Deserialize)]
struct StoredSchema {
    #[serde(rename = "schemaType")]
    kind: Option<String>,
    references: Option<Vec<SchemaReference>>,
    schema: String,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SchemaReference {
    /// The type or file name that the referring schema uses.
    #[serde(default)]
    pub name: String,
    pub subject: String,
    pub version: i32,
}

#[derive(Debug)]
pub struct Source {
    pub text: String,
    /// The name and the source index of each reference.
    pub references: Vec<(String, usize)>,
}

/// The parts of a schema that are known so far. The schema itself comes first.
#[derive(Debug)]
pub struct SchemaSources {
    /// The subject and version of each source, and then of those that are still to be read.
    versions: Vec<(String, i32)>,
    pub sources: Vec<Source>,
    /// The registry's name for the type of the schema.
    pub kind: Option<String>,
    bytes: usize,
}

impl SchemaSources {
    /// Starts with a version of a subject.
    pub fn of(subject: &str, version: i32) -> Self {
        let versions = vec![(subject.to_owned(), version)];
        Self { versions, sources: Vec::new(), kind: None, bytes: 0 }
    }

    /// Returns the subject and version to read next; `None` once all are there.
    pub fn missing(&self) -> Option<(String, i32)> {
        self.versions.get(self.sources.len()).cloned()
    }

    /// Adds the JSON of the version that [`Self::missing`] returned; `None` if it does not exist.
    pub fn add(&mut self, json: Option<&[u8]>) -> Result<(), DecodeFailure> {
        let Some((subject, version)) = self.missing() else { return Ok(()) };
        let json = json.ok_or_else(|| self.absence())?;
        self.count(json.len())?;
        let stored: StoredSchema = serde_json::from_slice(json)
            .map_err(|_| format!("version {version} of {subject:?} is malformed"))?;
        self.push(stored.kind, stored.schema, &stored.references.unwrap_or_default())
    }

    /// Says that the version which [`Self::missing`] returned does not exist.
    pub(crate) fn absence(&self) -> DecodeFailure {
        match self.missing().filter(|_| !self.sources.is_empty()) {
            None => "it no longer exists".into(),
            Some((subject, version)) => {
                format!("it refers to version {version} of {subject:?}, which does not exist")
                    .into()
            }
        }
    }

    /// As [`Self::add`], for a version that is not in JSON.
    pub(crate) fn add_text(
        &mut self,
        kind: &str,
        text: &str,
        references: &[SchemaReference],
    ) -> Result<(), DecodeFailure> {
        self.count(text.len())?;
        self.push(Some(kind.to_owned()), text.to_owned(), references)
    }

    /// Returns the size of the sources, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    fn count(&mut self, bytes: usize) -> Result<(), DecodeFailure> {
        self.bytes += bytes;
        if self.bytes > MAX_BYTES {
            return Err(format!("it has more than {MAX_BYTES} bytes").into());
        }
        Ok(())
    }

    fn push(
        &mut self,
        kind: Option<String>,
        text: String,
        named: &[SchemaReference],
    ) -> Result<(), DecodeFailure> {
        let Some((subject, _)) = self.missing() else { return Ok(()) };
        let mut references = Vec::new();
        for reference in named {
            let wanted = (context::resolve(&reference.subject, &subject), reference.version);
            references.push((reference.name.clone(), self.index_of(wanted)?));
        }
        if self.sources.is_empty() {
            self.kind = kind;
        }
        self.sources.push(Source { text, references });
        Ok(())
    }

    fn index_of(&mut self, wanted: (String, i32)) -> Result<usize, DecodeFailure> {
        if let Some(index) = self.versions.iter().position(|known| *known == wanted) {
            return Ok(index);
        }
        if self.versions.len() > MAX_REFERENCES {
            return Err(format!("it refers to more than {MAX_REFERENCES} schemas").into());
        }
        if wanted.0.len() > MAX_SUBJECT_BYTES {
            return Err(format!("a subject has more than {MAX_SUBJECT_BYTES} bytes").into());
        }
        self.versions.push(wanted);
        Ok(self.versions.len() - 1)
    }

    /// Returns the texts, each after those that it references.
    pub fn in_dependency_order(&self) -> Vec<&str> {
        let order = dependency_order(&self.sources).into_iter();
        order.map(|index| self.sources[index].text.as_str()).collect()
    }
}

/// Returns the indexes of the first source and of those that it needs, each after those that it
/// references.
pub(crate) fn dependency_order(sources: &[Source]) -> Vec<usize> {
    let mut order = Vec::new();
    visit(sources, 0, &mut vec![false; sources.len()], &mut order);
    order
}

fn visit(sources: &[Source], index: usize, is_seen: &mut [bool], order: &mut Vec<usize>) {
    if let Some(source) = sources.get(index)
        && !std::mem::replace(&mut is_seen[index], true)
    {
        for (_, reference) in &source.references {
            visit(sources, *reference, is_seen, order);
        }
        order.push(index);
    }
}
