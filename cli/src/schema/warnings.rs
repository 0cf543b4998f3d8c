//! Warns of misspelled subjects, and of the rules of a schema that have no effect. The schemas are
//! parsed here, so that this works with any registry.

use std::collections::BTreeSet;

use milena_client::admin::{Admin, Resource};
use milena_schemas::registry::{SchemaView, topic_of};
use milena_schemas::usage::TopicPart;

use super::registry::{Pending, Registry};
use crate::output::{CliResult, print_stderr};
use crate::table::printable;

/// Warns if a scope is a subject that has no versions and resembles another.
pub async fn warn_of_misspelling(registry: &Registry, scope: &str) {
    if topic_of(scope).is_some() && registry.numbers(scope).await.is_ok_and(|it| it.is_empty()) {
        let hint = registry.did_you_mean(scope).await;
        if !hint.is_empty() {
            warn(scope, &format!("the subject has no versions yet{hint}"));
        }
    }
}

/// Prints the warnings of a schema to standard error, and returns them.
pub async fn warn_of_schema(
    registry: &Registry,
    subject: &str,
    schema: &SchemaView,
    pending: &Pending,
) -> Vec<String> {
    // The registry's own response says why a schema or a reference cannot be read.
    let Ok(Ok(parsed)) = registry.parse(subject, schema, pending).await else { return Vec::new() };
    let warnings: Vec<String> = parsed.warnings().iter().map(ToString::to_string).collect();
    warnings.iter().for_each(|warning| warn(subject, warning));
    warnings
}

/// Prints the warnings of a topic's schemas, if settings that were just set concern validation.
pub async fn warn_of_validation(admin: &Admin, topic: &str, set: &[(String, String)]) {
    let endings = [".subject.name.strategy", ".schema.validation.context.name"];
    let is_relevant = |(key, value): &(String, String)| {
        key.ends_with(".schema.validation") && value.trim().eq_ignore_ascii_case("full")
            || endings.iter().any(|it| key.ends_with(it))
    };
    if set.iter().any(is_relevant)
        && let Err(error) = Box::pin(warn_of_subjects(admin, topic, set)).await
    {
        print_stderr(format_args!(
            "warning: cannot check whether all rules of the schemas of {topic} are enforced: \
             {error}"
        ));
    }
}

async fn warn_of_subjects(admin: &Admin, topic: &str, set: &[(String, String)]) -> CliResult {
    // A broker may not have the change, or the new topic, yet.
    let stored = admin.describe_configs(&Resource::Topic(topic.to_owned()), false).await;
    let stored = stored.unwrap_or_default();
    let parts = TopicPart::both(topic, &|key| {
        let new = set.iter().rfind(|it| it.0 == key).map(|it| it.1.as_str());
        new.or_else(|| stored.iter().find(|entry| entry.name == key)?.value.as_deref())
    });
    let Some(registry) = Registry::of_cluster(admin.client()).await? else {
        warn(topic, "no broker serves the registry; the brokers log rules that are not enforced");
        return Ok(());
    };
    for subject in registry.subjects(true).await? {
        if !parts.iter().any(|part| part.validates_data(&subject)) {
            continue;
        }
        let mut printed = BTreeSet::new();
        for (number, _) in registry.numbers(&subject).await?.into_iter().rev() {
            let schema = registry.version(&subject, Some(number)).await?.schema;
            let warnings = match registry.parse(&subject, &schema, &Pending::new()).await? {
                Ok(parsed) => parsed.warnings().iter().map(ToString::to_string).collect(),
                Err(cause) => vec![format!("it is not valid: {cause}")],
            };
            for warning in warnings.into_iter().filter(|it| printed.insert(it.clone())) {
                warn(&format!("{subject} version {number}"), &warning);
            }
        }
    }
    Ok(())
}

fn warn(name: &str, warning: &str) {
    print_stderr(printable(format!("warning: {name}: {warning}")));
}
