//! `milena schema describe`.

use std::io::Write;

use clap::Args;
use milena_schemas::registry::Mode;
use serde_json::{Value, json};

use super::registry::{LEVEL, Version, kind};
use super::target::{Target, subject};
use crate::connect::block_on;
use crate::output::{CliResult, write_json};
use crate::table::{Table, printable};

/// The arguments of `milena schema describe`.
#[derive(Args, Clone, Debug)]
pub struct Describe {
    /// The subject, such as orders-value for the values of the topic orders.
    #[arg(value_parser = subject())]
    subject: String,
    #[command(flatten)]
    target: Target,
}

pub fn run(arguments: &Describe, out: &mut impl Write) -> CliResult {
    let subject = &arguments.subject;
    let (versions, settings, mode) = block_on(async {
        let registry = arguments.target.open().await?;
        let mut versions = Vec::new();
        for (number, is_deleted) in registry.numbers(subject).await? {
            versions.push((registry.version(subject, Some(number)).await?, is_deleted));
        }
        if versions.is_empty() {
            return Err(registry.no_subject(subject).await);
        }
        Ok((versions, registry.settings(subject, true).await?, registry.mode(subject, true).await?))
    })?;
    let level = settings.get(LEVEL).and_then(Value::as_str).unwrap_or("unknown");
    let mode = Mode::name(mode.unwrap_or_default());
    if arguments.target.json {
        let versions = versions.iter().map(|(Version { number, id, schema }, is_deleted)| {
            json!({ "version": number, "id": id, "type": kind(schema).api_name(),
                "references": schema.references, "is_deleted": is_deleted })
        });
        let report = json!({ "subject": subject, "compatibility": level, "mode": mode,
            "versions": versions.collect::<Vec<_>>() });
        return Ok(write_json(&report, out)?);
    }
    writeln!(out, "{}", printable(format!("{subject}: compatibility {level}, mode {mode}")))?;
    let mut table = Table::new(&[">VERSION", ">ID", "TYPE", "STATE", "REFERENCES"]);
    for (Version { number, id, schema }, is_deleted) in &versions {
        let references = schema.references.iter();
        let references = references.map(|it| format!("{}={}@{}", it.name, it.subject, it.version));
        table.row([
            number.to_string(),
            id.to_string(),
            kind(schema).api_name().to_owned(),
            if *is_deleted { "deleted" } else { "live" }.to_owned(),
            references.collect::<Vec<_>>().join(", "),
        ]);
    }
    Ok(table.write("  ", out)?)
}
