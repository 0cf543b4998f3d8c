//! `milena schema config`.

use std::io::Write;

use clap::Args;
use clap::builder::PossibleValuesParser;
use milena_schemas::registry::CompatibilityLevel;
use serde_json::{Value, json};

use super::registry::{LEVEL, Settings};
use super::target::{Target, subject};
use super::warnings::warn_of_misspelling;
use crate::connect::block_on;
use crate::output::{CliResult, write_json};
use crate::table::Table;

/// The settings besides the level, by the type of their values.
const FLAGS: [&str; 3] = ["normalize", "validateFields", "validateRules"];
const NAMES: [&str; 3] = ["alias", "compatibilityGroup", "compatibilityPolicy"];
const DOCUMENTS: [&str; 4] =
    ["defaultMetadata", "defaultRuleSet", "overrideMetadata", "overrideRuleSet"];

/// The arguments of `milena schema config`.
#[derive(Args, Clone, Debug)]
pub struct Configure {
    /// The subject, :.NAME: for a context, or :.__GLOBAL: for all contexts. Without it, the default
    /// context.
    #[arg(value_parser = subject())]
    subject: Option<String>,
    /// Sets the compatibility level.
    #[arg(long, value_name = "LEVEL", ignore_case = true,
        value_parser = PossibleValuesParser::new(CompatibilityLevel::ALL.map(|it| it.name())))]
    compatibility: Option<String>,
    /// Sets another setting, such as normalize=true or compatibilityPolicy=LENIENT.
    #[arg(long, value_name = "KEY=VALUE", value_parser = assignment)]
    set: Vec<(String, Value)>,
    /// Removes all of its own settings, so that it inherits them.
    #[arg(long, conflicts_with_all = ["compatibility", "set"])]
    reset: bool,
    #[command(flatten)]
    target: Target,
}

pub fn run(arguments: &Configure, out: &mut impl Write) -> CliResult {
    let scope = arguments.subject.as_deref().unwrap_or_default();
    let mut changes = Settings::new();
    changes.extend(arguments.set.iter().cloned());
    let level = arguments.compatibility.as_ref().map(|level| level.to_ascii_uppercase());
    changes.extend(level.map(|level| (LEVEL.to_owned(), Value::from(level))));
    let (settings, own) = block_on(async {
        let registry = arguments.target.open().await?;
        warn_of_misspelling(&registry, scope).await;
        if arguments.reset {
            registry.reset_settings(scope).await?;
        } else if !changes.is_empty() {
            registry.configure(scope, &changes).await?;
        }
        Ok((registry.settings(scope, true).await?, registry.settings(scope, false).await?))
    })?;
    if arguments.target.json {
        let report = json!({ "subject": arguments.subject, "settings": settings, "own": own });
        return Ok(write_json(&report, out)?);
    }
    let mut table = Table::new(&["SETTING", "VALUE", ""]);
    for (key, value) in &settings {
        let source = if own.contains_key(key) { "" } else { "(inherited)" };
        table.row([key.clone(), format_setting(value), source.to_owned()]);
    }
    Ok(table.write("", out)?)
}

fn assignment(text: &str) -> Result<(String, Value), String> {
    let (key, value) = text.split_once('=').ok_or("use KEY=VALUE, such as normalize=true")?;
    Ok((key.to_owned(), parse_setting(key, value)?))
}

/// Converts the text of a setting to its JSON. Registries ignore unknown keys, so this does not.
pub fn parse_setting(key: &str, text: &str) -> Result<Value, String> {
    let (value, expected) = if key == LEVEL {
        let level = CompatibilityLevel::from_name(text).map(|level| level.name().into());
        (level, CompatibilityLevel::ALL.map(CompatibilityLevel::name).join(", "))
    } else if FLAGS.contains(&key) {
        (text.to_ascii_lowercase().parse().ok().map(Value::Bool), "true or false".to_owned())
    } else if DOCUMENTS.contains(&key) {
        let object = serde_json::from_slice(text.as_bytes()).ok().filter(Value::is_object);
        (object, "a JSON object".to_owned())
    } else if NAMES.contains(&key) {
        return Ok(text.into());
    } else {
        let known = [&[LEVEL][..], &FLAGS, &NAMES, &DOCUMENTS].concat();
        let (suggestion, known) =
            (milena_base::spelling::did_you_mean(key, known.iter().copied()), known.join(", "));
        return Err(format!("unknown setting {key:?}; the settings are {known}{suggestion}"));
    };
    value.ok_or_else(|| format!("{key} is not valid; expected {expected}"))
}

/// Returns the text that [`parse_setting`] reads.
pub fn format_setting(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
