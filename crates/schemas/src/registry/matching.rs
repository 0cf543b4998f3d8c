//! Validates the schema in a request, and finds the version of a subject that has it.
//!
//! Texts match if they are equal, or else if their normalized forms are. So a schema is found as
//! any library prints it, as a Protobuf descriptor, and in the formatting of another registry.

use std::borrow::Cow;
use std::sync::Arc;

use super::access::Access;
use super::error::{Outcome, RegistryError, Stop, code};
use super::request::{Deleted, MAX_SCHEMA_BYTES, SchemaBody, VersionId};
use super::state::Registry;
use super::version::{SchemaText, Version, word_hash};
use super::work::Work;
use crate::context;
use crate::schema::SchemaType;
use crate::sources::{MAX_REFERENCES, SchemaReference};
use crate::stored::document::Document;
use crate::stored::guid::{Metadata, RuleSet};

/// The most versions of other subjects that are compared with a new schema, for each of its texts.
const MAX_SIMILAR: usize = 16;

impl SchemaBody {
    pub(super) fn text<'a>(&'a self, subject: &'a str) -> SchemaText<'a> {
        SchemaText { subject, kind: self.kind, text: &self.text, references: &self.references }
    }

    fn bytes(&self) -> usize {
        let documents = self.metadata.iter().chain(&self.rule_set).map(|it| it.json().len());
        let names = self.references.iter().map(|it| it.name.len() + it.subject.len());
        self.text.len() + documents.chain(names).sum::<usize>()
    }
}

impl Registry {
    /// Returns a request's schema with its text and the numbers of its references, after checking
    /// the limits and that the caller may read those references.
    pub(super) fn complete<'a>(
        &self,
        subject: &str,
        schema: &'a SchemaBody,
        access: Access<'_>,
        work: &Work<'_>,
    ) -> Outcome<Cow<'a, SchemaBody>> {
        check_size(schema.bytes())?;
        work.allow_bytes(schema.bytes())?;
        check_documents(&[&schema.metadata], &[&schema.rule_set])?;
        if schema.kind == SchemaType::Other {
            let reason = "schemaType must be AVRO, PROTOBUF or JSON";
            return Err(RegistryError::invalid_schema(reason).into());
        }
        if schema.references.len() > MAX_REFERENCES {
            let reason = format!("it has more than {MAX_REFERENCES} references");
            return Err(RegistryError::invalid_schema(reason).into());
        }
        let mut completed = Cow::Borrowed(schema);
        for (index, reference) in schema.references.iter().enumerate() {
            let number = self.referenced_number(subject, reference, access)?;
            if number != reference.version {
                completed.to_mut().references[index].version = number;
            }
        }
        if schema.text.trim().is_empty() {
            let has_details = schema.metadata.is_some() || schema.rule_set.is_some();
            let latest = self.latest(subject)?.filter(|_| has_details);
            let empty = || RegistryError::new(code::INVALID_SCHEMA, "Empty schema");
            let (stored, completed) = (&latest.ok_or_else(empty)?.schema, completed.to_mut());
            (completed.kind, completed.text) = (stored.kind, stored.text.to_string());
            completed.references = stored.references().to_vec();
        }
        Ok(completed)
    }

    fn referenced_number(
        &self,
        referrer: &str,
        reference: &SchemaReference,
        access: Access<'_>,
    ) -> Result<i32, RegistryError> {
        let (subject, number) = (context::resolve(&reference.subject, referrer), reference.version);
        let target = match number {
            -1 => self.latest(&subject).ok().flatten(),
            _ => self.version(&subject, number),
        };
        let target = target.ok_or_else(|| {
            RegistryError::invalid_schema(format!(
                "it refers to version {number} of {subject:?}, which does not exist"
            ))
        });
        Ok(self.disclose(&subject, target, access)?.number)
    }

    /// Returns the latest admitted version with a schema. Metadata and rules count only if the
    /// request has them.
    pub(super) fn find_registered(
        &self,
        subject: &str,
        schema: &SchemaBody,
        admits: &dyn Fn(&Version) -> bool,
        work: &mut Work<'_>,
    ) -> Outcome<Option<&Arc<Version>>> {
        let (mut metadata, mut rule_set) = (None, None);
        if schema.metadata.is_some() || schema.rule_set.is_some() {
            work.allow_bytes(self.document_bytes(subject))?;
            let config = self.config(subject);
            metadata = config.metadata(schema.metadata.as_ref());
            rule_set = config.rule_set(schema.rule_set.as_ref());
        }
        let fits = |stored: Option<&Document>, given: &Option<_>, merged: &Option<_>| {
            given.is_none() || stored == given.as_ref() || stored == merged.as_ref()
        };
        let is_candidate = |version: &Version| {
            admits(version)
                && fits(version.schema.metadata(), &schema.metadata, &metadata)
                && fits(version.schema.rule_set(), &schema.rule_set, &rule_set)
        };
        self.find_equivalent(schema.text(subject), &is_candidate, work)
    }

    /// Returns the size of the metadata and rules of a subject's versions, in bytes.
    pub(super) fn document_bytes(&self, subject: &str) -> usize {
        let schemas = self.versions(subject).map(|version| &version.schema);
        let documents = schemas.flat_map(|it| it.metadata().into_iter().chain(it.rule_set()));
        documents.map(|document| document.json().len()).sum()
    }

    /// Returns the latest candidate with the same references and the most similar text. It parses
    /// nothing if there is no candidate, if a text is equal, or if all texts were seen before.
    pub(super) fn find_equivalent(
        &self,
        wanted: SchemaText<'_>,
        is_candidate: &dyn Fn(&Version) -> bool,
        work: &mut Work<'_>,
    ) -> Outcome<Option<&Arc<Version>>> {
        self.find_among(&mut self.versions(wanted.subject).rev(), wanted, is_candidate, work)
    }

    /// As [`Self::find_equivalent`], in all subjects of the context. Only texts with the same words
    /// as the sent or the printed one are compared.
    pub(super) fn find_in_context(
        &self,
        (wanted, printed): (SchemaText<'_>, &str),
        is_candidate: &dyn Fn(&Version) -> bool,
        work: &mut Work<'_>,
    ) -> Outcome<Option<&Arc<Version>>> {
        let context = context::split(wanted.subject).0;
        let mut versions = [wanted.text, printed].map(word_hash).into_iter().flat_map(|words| {
            let order = |it: &(u64, Arc<Version>)| {
                it.0.cmp(&words).then_with(|| it.1.context().cmp(context))
            };
            self.by_words.range(&order).map(|(_, version)| version).take(MAX_SIMILAR)
        });
        self.find_among(&mut versions, wanted, is_candidate, work)
    }

    fn find_among<'a>(
        &self,
        versions: &mut dyn Iterator<Item = &'a Arc<Version>>,
        wanted: SchemaText<'_>,
        is_candidate: &dyn Fn(&Version) -> bool,
        work: &mut Work<'_>,
    ) -> Outcome<Option<&'a Arc<Version>>> {
        let mut candidates = Vec::new();
        for version in versions {
            let stored = version.text();
            if stored.kind == wanted.kind && has_same_references(stored, wanted) {
                if !is_candidate(version) {
                    continue;
                }
                if stored.text == wanted.text {
                    return Ok(Some(version));
                }
                candidates.push(version);
            }
        }
        if candidates.is_empty() {
            return Ok(None);
        }
        let (digests, mut similar) = (self.digests(wanted, work)?, None);
        for version in candidates {
            match self.stored_digests(version, work)? {
                Some(stored) if stored == digests => return Ok(Some(version)),
                Some(stored) if stored.normalized == digests.normalized => {
                    similar = similar.or(Some(version));
                }
                _ => {}
            }
        }
        Ok(similar)
    }

    pub(super) fn look_up(
        &self,
        subject: &str,
        (schema, deleted): (&SchemaBody, Deleted),
        access: Access<'_>,
        work: &mut Work<'_>,
    ) -> Outcome<&Arc<Version>> {
        let mut search = || {
            let missing = || RegistryError::new(code::SCHEMA_NOT_FOUND, "Schema not found");
            if !self.may_search(access, subject) {
                return Err(missing().into());
            }
            if self.versions(subject).all(|version| !deleted.admits(version.is_deleted)) {
                self.requested_version(subject, VersionId::Latest, deleted)?;
            }
            let schema = self.complete(subject, schema, access, work)?;
            for is_deleted in [false, true].into_iter().filter(|it| deleted.admits(*it)) {
                let admits = |version: &Version| version.is_deleted == is_deleted;
                if let Some(found) = self.find_registered(subject, &schema, &admits, work)? {
                    return Ok(found);
                }
            }
            // An invalid schema is reported as such.
            self.digests(schema.text(subject), work)?;
            Err(missing().into())
        };
        let found = match search() {
            Ok(version) => Ok(version),
            Err(Stop::Rejected(error)) => Err(error),
            Err(Stop::WouldBlock) => return Err(Stop::WouldBlock),
        };
        Ok(self.disclose(subject, found, access)?)
    }
}

/// Compares references in any order.
fn has_same_references(left: SchemaText<'_>, right: SchemaText<'_>) -> bool {
    let resolved = |schema: SchemaText<'_>| {
        let resolve = |it: &SchemaReference| {
            (it.name.clone(), context::resolve(&it.subject, schema.subject), it.version)
        };
        let mut all: Vec<_> = schema.references.iter().map(resolve).collect();
        all.sort();
        all
    };
    left.references == right.references
        || left.references.len() == right.references.len() && resolved(left) == resolved(right)
}

pub(super) fn check_size(bytes: usize) -> Result<(), RegistryError> {
    if bytes <= MAX_SCHEMA_BYTES {
        return Ok(());
    }
    let message = format!(
        "Schema is too large: it has {bytes} bytes with its metadata and rules, and the limit is \
         {MAX_SCHEMA_BYTES}. Split it, and use references."
    );
    Err(RegistryError::new(code::TOO_LARGE, message))
}

/// Rejects what clients could not read back, and a GUID would not cover.
pub(super) fn check_documents(
    metadata: &[&Option<Document>],
    rule_sets: &[&Option<Document>],
) -> Result<(), RegistryError> {
    let is_object = |document: &Document| document.json().starts_with('{');
    let mut metadata = metadata.iter().filter_map(|document| document.as_ref());
    if !metadata.all(|it| is_object(it) && it.read::<Metadata>().is_some()) {
        return Err(RegistryError::invalid_schema(
            "metadata must be an object with tags, properties and sensitive, which hold strings",
        ));
    }
    let mut rule_sets = rule_sets.iter().filter_map(|document| document.as_ref());
    if !rule_sets.all(|it| is_object(it) && it.read::<RuleSet>().is_some()) {
        return Err(RegistryError::invalid_schema(
            "a rule set must be an object with lists of rules, whose parameters are strings",
        ));
    }
    Ok(())
}
