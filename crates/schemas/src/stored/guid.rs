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
    let mut hash = Context::new();
    hash.consume(text);
    for reference in references {
        hash.consume(&reference.name);
        hash.consume(&reference.subject);
        hash.consume(reference.version.to_be_bytes());
    }
    if let Some(Metadata { tags, properties, sensitive }) = metadata.and_then(Document::read) {
        hash.consume([1]);
        for (name, values) in &tags {
            hash.consume(name);
            values.iter().for_each(|value| hash.consume(value));
        }
        for (name, value) in &properties {
            hash.consume(name);
            hash.consume(value);
        }
        sensitive.iter().for_each(|name| hash.consume(name));
    }
    if let Some(rules) = rule_set.and_then(Document::read::<RuleSet>) {
        hash.consume([1]);
        let all = [&rules.migration_rules, &rules.domain_rules, &rules.encoding_rules];
        all.into_iter().flatten().for_each(|rule| rule.consume(&mut hash));
        rules.enable_at.iter().for_each(|time| hash.consume(time));
    }
    u128::from_be_bytes(hash.finalize().0)
}

impl Rule {
    fn consume(&self, hash: &mut Context) {
        let Self { name, doc, kind, mode, rule_type, .. } = self;
        [name, doc, kind, mode, rule_type].into_iter().flatten().for_each(|text| {
            hash.consume(text);
        });
        self.tags.iter().for_each(|tag| hash.consume(tag));
        for (name, value) in &self.params {
            hash.consume(name);
            hash.consume(value);
        }
        let Self { expr, on_success, on_failure, .. } = self;
        [expr, on_success, on_failure].into_iter().flatten().for_each(|text| {
            hash.consume(text);
        });
        if self.disabled {
            hash.consume([1]);
        }
    }
}
