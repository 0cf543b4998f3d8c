//! Parses schemas within a request's budget, and remembers enough to parse no text twice.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::error::{Outcome, Stop};
use super::state::Registry;
use super::version::{Digests, SchemaText, Version};
use crate::context;
use crate::definition::{Definition, InvalidSchema, WorkBudget};
use crate::schema::SchemaType;

/// The number of bytes whose parsing counts as one step of the budget.
const BYTES_PER_STEP: usize = 16;
/// The most bytes that are hashed or copied on a thread that must not block.
const INLINE_BYTES: usize = 64 << 10;
/// The number of bytes for which a visit to a version counts.
const VISIT_BYTES: usize = 32;
/// The memo is cleared when it has this many texts, which take 5 MiB.
const MAX_MEMO_TEXTS: usize = 100_000;

/// The digests of valid texts that clients have sent, by a hash of the text.
#[derive(Debug, Default)]
pub struct TextMemo(Mutex<HashMap<[u8; 16], Digests>>);

impl TextMemo {
    fn texts(&self) -> MutexGuard<'_, HashMap<[u8; 16], Digests>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The resources of one request.
#[derive(Debug)]
pub struct Work<'a> {
    memo: &'a TextMemo,
    may_block: bool,
    pub(super) budget: WorkBudget,
}

impl<'a> Work<'a> {
    /// For a thread that serves connections. Nothing is parsed.
    pub fn inline(memo: &'a TextMemo) -> Self {
        Self { memo, may_block: false, budget: WorkBudget::default() }
    }

    /// For a thread that may block.
    pub fn blocking(memo: &'a TextMemo) -> Self {
        Self { may_block: true, ..Self::inline(memo) }
    }

    pub(super) fn allow_bytes(&self, bytes: usize) -> Outcome<()> {
        if self.may_block || bytes <= INLINE_BYTES { Ok(()) } else { Err(Stop::WouldBlock) }
    }

    pub(super) fn allow_visits(&self, versions: usize) -> Outcome<()> {
        self.allow_bytes(versions.saturating_mul(VISIT_BYTES))
    }
}

impl Registry {
    pub(super) fn parse(
        &self,
        schema: SchemaText<'_>,
        work: &mut Work<'_>,
    ) -> Outcome<Result<Definition, InvalidSchema>> {
        work.allow_bytes(usize::MAX)?;
        let sources = match self.sources_of(schema) {
            Ok(sources) => sources,
            Err(error) => return Ok(Err(error)),
        };
        work.budget.spend(sources.bytes() / BYTES_PER_STEP)?;
        Ok(Definition::parse(schema.kind, &sources.sources).map_err(|error| {
            match apparent_type(schema.text).filter(|kind| *kind != schema.kind) {
                Some(kind) => {
                    InvalidSchema(format!("{error}; it may need schemaType {}", kind.api_name()))
                }
                None => error,
            }
        }))
    }

    /// Returns the digests of a client's text, which must be valid.
    pub(super) fn digests(&self, schema: SchemaText<'_>, work: &mut Work<'_>) -> Outcome<Digests> {
        work.allow_bytes(schema.text.len())?;
        let key = self.memo_key(schema);
        if let Some(known) = work.memo.texts().get(&key) {
            return Ok(*known);
        }
        let digests = digests_of(&self.parse(schema, work)??);
        let mut texts = work.memo.texts();
        if texts.len() >= MAX_MEMO_TEXTS {
            texts.clear();
        }
        texts.insert(key, digests);
        Ok(digests)
    }

    /// Returns the digests of a version; `None` if another registry has accepted what is not valid.
    pub(super) fn stored_digests(
        &self,
        version: &Version,
        work: &mut Work<'_>,
    ) -> Outcome<Option<Digests>> {
        if let Some(known) = version.schema.digests.get() {
            return Ok(*known);
        }
        let digests = self.parse(version.text(), work)?.ok().as_ref().map(digests_of);
        // A missing reference may still arrive.
        if digests.is_some() || version.schema.references().is_empty() {
            let _ = version.schema.digests.set(digests);
        }
        Ok(digests)
    }

    fn memo_key(&self, schema: SchemaText<'_>) -> [u8; 16] {
        let mut hash = md5::Context::new();
        let mut add = |part: &[u8]| {
            hash.consume(part.len().to_be_bytes().as_slice());
            hash.consume(part);
        };
        add(schema.kind.api_name().as_bytes());
        add(schema.text.as_bytes());
        for reference in schema.references {
            let subject = context::resolve(&reference.subject, schema.subject);
            let target = self.version(&subject, reference.version);
            add(reference.name.as_bytes());
            // The GUID alone does not say what the target's own references mean.
            add(subject.as_bytes());
            add(&target.map_or(0, |target| target.id).to_be_bytes());
            add(&target.map_or(0, |target| target.schema.guid).to_be_bytes());
        }
        hash.finalize().0
    }
}

/// Guesses the type of an invalid schema, because a request without one means Avro.
fn apparent_type(text: &str) -> Option<SchemaType> {
    let has = |words: [&str; 2]| words.map(|word| text.contains(word));
    if !text.trim_start_matches('\u{feff}').trim_start().starts_with(['{', '[', '"']) {
        return has(["syntax", "message "]).contains(&true).then_some(SchemaType::Protobuf);
    }
    match (has(["\"record\"", "\"fields\""]), has(["\"$schema\"", "\"properties\""])) {
        ([true, true], [false, false]) => Some(SchemaType::Avro),
        ([_, false], [true, _] | [_, true]) => Some(SchemaType::Json),
        _ => None,
    }
}

fn digests_of(definition: &Definition) -> Digests {
    let [first, second, third, fourth, ..] = md5::compute(definition.text().as_bytes()).0;
    let normalized = md5::compute(definition.normalized_text().as_bytes()).0;
    Digests { normalized, printed: [first, second, third, fourth] }
}
