//! Combines Milena's and Confluent's topic settings for schema validation.

use milena_protocol::codec::Text;
use milena_protocol::record::schema_validation::{
    RequiredSubject, SchemaRule, SchemaValidation, SchemaValidationLevel,
};

use super::key::ConfigKey;
use super::resolve::ConfigResolver;
use super::topic_keys as keys;
use super::values::{ConfigValue, SubjectNameStrategy};
use crate::metadata::image::ConfigOverrides;

/// The settings for either keys or values.
struct PartKeys {
    name: &'static str,
    level: ConfigKey<SchemaValidationLevel>,
    has_ids: ConfigKey<bool>,
    strategy: ConfigKey<SubjectNameStrategy>,
}

const KEY: PartKeys = PartKeys {
    name: "key",
    level: keys::MILENA_KEY_SCHEMA_VALIDATION,
    has_ids: keys::CONFLUENT_KEY_SCHEMA_VALIDATION,
    strategy: keys::CONFLUENT_KEY_SUBJECT_NAME_STRATEGY,
};
const VALUE: PartKeys = PartKeys {
    name: "value",
    level: keys::MILENA_VALUE_SCHEMA_VALIDATION,
    has_ids: keys::CONFLUENT_VALUE_SCHEMA_VALIDATION,
    strategy: keys::CONFLUENT_VALUE_SUBJECT_NAME_STRATEGY,
};

/// Returns the rules of a topic with these overrides; `None` if it validates nothing.
pub fn schema_validation(
    resolver: &ConfigResolver<'_>,
    topic: &str,
    overrides: &ConfigOverrides,
) -> Option<SchemaValidation> {
    let [key, value] = [KEY, VALUE].map(|part| rule(resolver, topic, overrides, part));
    (key.is_some() || value.is_some()).then_some(SchemaValidation { key, value })
}

fn rule(
    resolver: &ConfigResolver<'_>,
    topic: &str,
    overrides: &ConfigOverrides,
    part: PartKeys,
) -> Option<SchemaRule> {
    let PartKeys { name, level, has_ids, strategy } = part;
    let level = setting(resolver, overrides, level);
    if level == SchemaValidationLevel::None && !setting(resolver, overrides, has_ids) {
        return None;
    }
    let context = setting(resolver, overrides, keys::CONFLUENT_SCHEMA_VALIDATION_CONTEXT_NAME);
    let context = match context.trim_matches(':') {
        "" | "." | "default" => String::new(),
        named => format!(":.{}:", named.strip_prefix('.').unwrap_or(named)),
    };
    let subject = match setting(resolver, overrides, strategy) {
        SubjectNameStrategy::Topic => RequiredSubject::Named(format!("{context}{topic}-{name}")),
        SubjectNameStrategy::Record => RequiredSubject::RecordName { prefix: context },
        SubjectNameStrategy::TopicRecord => {
            RequiredSubject::RecordName { prefix: format!("{context}{topic}-") }
        }
    };
    Some(SchemaRule { subject, decodes: level == SchemaValidationLevel::Full })
}

fn setting<T: ConfigValue>(
    resolver: &ConfigResolver<'_>,
    overrides: &ConfigOverrides,
    key: ConfigKey<T>,
) -> T {
    resolver.with_own(overrides.get(key.name()).map(Text::as_str), key)
}
