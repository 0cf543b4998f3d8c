//! The GUID of a schema: the MD5 of its text and associated data, as Confluent's registry computes
//! it.

use std::collections::{BTreeMap, BTreeSet};

use md5::Context;
use serde::Deserialize;

use super::document::Document;
use crate::sources::SchemaReference;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Metadata {
    tags: BTreeMap<String, BTreeSet<String>>,
    properties: BTreeMap<String, String>,
    sensitive: BTreeSet<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RuleSet {
    migration_rules: Vec<Rule>,
    domain_rules: Vec<Rule>,
    encoding_rules: Vec<Rule>,
    enable_at: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Rule {
    name: Option<String>,
    doc: Option<String>,
    kind: Option<String>,
    mode: Option<String>,
    #[serde(rename = "type")]
    rule_type: Option<String>,
    tags: BTreeSet<String>,
    params: BTreeMap<String, String>,
    expr: Option<String>,
    on_success: Option<String>,
    on_failure: Option<String>,
    disabled: bool,
}

/// Metadata and rules in an unexpected form are omitted, so that the schema is found by its id.
pub fn compute(
    text: &str,
    references: &[SchemaReference],
    metadata: Option<&Document>,
    rule_set: Option<&Document>,
) -> u128 {
    // MD5 is compiled again for each type of argument, so it gets only slices in this crate.
    let mut hash = Context::new();
    hash.consume(text.as_bytes());
    for reference in references {
        hash.consume(reference.name.as_bytes());
        hash.consume(reference.subject.as_bytes());
        hash.consume(reference.version.to_be_bytes().as_slice());
    }
    if let Some(Metadata { tags, properties, sensitive }) = metadata.and_then(Document::read) {
        hash.consume([1].as_slice());
        for (name, values) in &tags {
            hash.consume(name.as_bytes());
            values.iter().for_each(|value| hash.consume(value.as_bytes()));
        }
        for (name, value) in &properties {
            hash.consume(name.as_bytes());
            hash.consume(value.as_bytes());
        }
        sensitive.iter().for_each(|name| hash.consume(name.as_bytes()));
    }
    if let Some(rules) = rule_set.and_then(Document::read::<RuleSet>) {
        hash.consume([1].as_slice());
        let all = [&rules.migration_rules, &rules.domain_rules, &rules.encoding_rules];
        all.into_iter().flatten().for_each(|rule| rule.consume(&mut hash));
        rules.enable_at.iter().for_each(|time| hash.consume(time.as_bytes()));
    }
    u128::from_be_bytes(hash.finalize().0)
}

impl Rule {
    fn consume(&self, hash: &mut Context) {
        let Self { name, doc, kind, mode, rule_type, .. } = self;
        [name, doc, kind, mode, rule_type].into_iter().flatten().for_each(|text| {
            hash.consume(text.as_bytes());
        });
        self.tags.iter().for_each(|tag| hash.consume(tag.as_bytes()));
        for (name, value) in &self.params {
            hash.consume(name.as_bytes());
            hash.consume(value.as_bytes());
        }
        let Self { expr, on_success, on_failure, .. } = self;
        [expr, on_success, on_failure].into_iter().flatten().for_each(|text| {
            hash.consume(text.as_bytes());
        });
        if self.disabled {
            hash.consume([1].as_slice());
        }
    }
}
