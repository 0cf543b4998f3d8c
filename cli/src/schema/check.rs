//! `milena schema check`.

use std::io::Write;
use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use super::file::FileOptions;
use super::registry::Verdict;
use super::target::{Target, subject, version};
use super::warnings::warn_of_schema;
use super::{imports, local_check};
use crate::connect::block_on;
use crate::output::{CliError, CliResult, write_json};
use crate::table::printable;

/// The arguments of `milena schema check`.
#[derive(Args, Clone, Debug)]
pub struct Check {
    /// The subject.
    #[arg(value_parser = subject())]
    subject: String,
    /// The file with the new schema; - for standard input.
    #[arg(default_value = "-")]
    file: PathBuf,
    /// Checks against this version, instead of those that the compatibility level names.
    #[arg(long, value_parser = version())]
    version: Option<i32>,
    /// Fails if the subject has no versions, as with a misspelled name, or if an Avro default is
    /// not a value of its field's type.
    #[arg(long)]
    strict: bool,
    #[command(flatten)]
    options: FileOptions,
    #[command(flatten)]
    target: Target,
}

pub fn run(arguments: &Check, out: &mut impl Write) -> CliResult {
    let Check { subject, file, version, strict, options, target } = arguments;
    let mut schema = options.read(file)?;
    let (Verdict { is_compatible, messages }, hint, warnings, unusable) = block_on(async {
        let registry = target.open().await?;
        let is_new = registry.numbers(subject).await?.iter().all(|(_, is_deleted)| *is_deleted);
        if is_new && (*strict || version.is_some()) {
            return Err(registry.no_subject(subject).await);
        }
        let imports = options.add_references(&registry, subject, file, &mut schema).await?;
        imports::warn_of_missing(&schema);
        let pending = imports::pending(&imports);
        let verdict = if pending.is_empty() {
            registry.check(subject, &schema, *version).await?
        } else {
            let found =
                local_check::problems(&registry, (subject, &schema), *version, &imports).await?;
            Verdict { is_compatible: found.is_empty(), messages: Some(found) }
        };
        let hint = if is_new { Some(registry.did_you_mean(subject).await) } else { None };
        let warnings = warn_of_schema(&registry, subject, &schema, &pending).await;
        // Registries accept such defaults, so they are checked here.
        let parsed =
            if *strict { registry.parse(subject, &schema, &pending).await?.ok() } else { None };
        let unusable = parsed.map(|it| it.invalid_defaults()).unwrap_or_default();
        Ok((verdict, hint, warnings, unusable))
    })?;
    let mut messages = messages.unwrap_or_default();
    messages.extend(unusable.iter().map(|it| format!("{} has an invalid default.", it.path)));
    let (is_accepted, is_compatible) = (is_compatible, is_compatible && unusable.is_empty());
    let printed = if target.json {
        let report = json!({ "subject": subject, "is_compatible": is_compatible,
            "is_new_subject": hint.is_some(), "messages": messages, "warnings": warnings });
        write_json(&report, out)
    } else {
        let verdict = match (is_compatible, hint) {
            (true, Some(hint)) => {
                format!("{subject} has no versions, so the schema would be its first{hint}")
            }
            (true, None) => format!("the schema is compatible with {subject}"),
            (false, _) if is_accepted => "the schema fails the strict check:".to_owned(),
            (false, _) => format!("the schema cannot be registered under {subject}:"),
        };
        let lines = messages.into_iter().map(|message| format!("  {message}"));
        let mut lines = std::iter::once(verdict).chain(lines);
        lines.try_for_each(|line| writeln!(out, "{}", printable(line)))
    };
    // A closed pipe must not turn a failed check into a success.
    if is_compatible { Ok(printed?) } else { Err(CliError::PartialFailure) }
}
