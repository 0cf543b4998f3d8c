//! Checks a schema whose imports are not all registered, which a registry cannot do.

use milena_schemas::definition::WorkBudget;
use milena_schemas::registry::{CompatibilityLevel, Config, SchemaView};
use serde_json::Value;

use super::imports::{Import, pending};
use super::registry::{LEVEL, Pending, Registry};
use crate::output::CliResult;

/// Returns why a schema or one of its new imports cannot be registered. `number` selects the one
/// version that the schema is compared with.
pub async fn problems(
    registry: &Registry,
    (subject, schema): (&str, &SchemaView),
    number: Option<i32>,
    imports: &[Import],
) -> CliResult<Vec<String>> {
    let (pending, mut all) = (pending(imports), Vec::new());
    let new = imports.iter().filter(|it| it.is_new).map(|it| (&*it.subject, &it.schema, None));
    for (subject, schema, number) in new.chain([(subject, schema, number)]) {
        all.extend(problems_of(registry, (subject, schema), number, &pending).await?);
    }
    Ok(all)
}

async fn problems_of(
    registry: &Registry,
    (subject, schema): (&str, &SchemaView),
    number: Option<i32>,
    pending: &Pending,
) -> CliResult<Vec<String>> {
    let new = match registry.parse(subject, schema, pending).await? {
        Ok(new) => new,
        Err(cause) => return Ok(vec![format!("Invalid schema: {cause}.")]),
    };
    let settings = registry.settings(subject, true).await?;
    let setting = |key: &str| settings.get(key).and_then(Value::as_str);
    let level = setting(LEVEL).and_then(CompatibilityLevel::from_name).unwrap_or_default();
    let compatibility_policy = setting("compatibilityPolicy").map(str::to_owned);
    let policy = Config { compatibility_policy, ..Config::default() }.policy();
    let group_of = |it: &SchemaView| it.metadata.as_ref()?.property(setting("compatibilityGroup")?);
    // Without metadata, it inherits that of the latest version.
    let mut group = (schema.metadata.is_some() && number.is_none()).then(|| group_of(schema));
    let live = registry.numbers(subject).await?.into_iter().rev().filter(|it| !it.1);
    let (mut budget, mut reasons) = (WorkBudget::default(), Vec::new());
    for earlier in number.map_or_else(|| live.map(|it| it.0).collect(), |it| vec![it]) {
        let old = registry.version(subject, Some(earlier)).await?.schema;
        if *group.get_or_insert_with(|| group_of(&old)) != group_of(&old) {
            continue;
        }
        let old = registry.parse(subject, &old, pending).await?;
        for direction in level.directions() {
            match old.as_ref().map(|it| new.incompatibilities(it, *direction, policy, &mut budget))
            {
                Ok(Ok(found)) => reasons.extend(found.iter().map(ToString::to_string)),
                Ok(Err(error)) => reasons.push(error.to_string()),
                Err(cause) => reasons.push(format!("The old schema cannot be parsed: {cause}.")),
            }
        }
        if !reasons.is_empty() {
            reasons.push(format!("The old schema is version {earlier} of {subject}."));
        }
        if !reasons.is_empty() || !level.is_transitive() {
            break;
        }
    }
    Ok(reasons)
}
