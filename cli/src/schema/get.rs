//! `milena schema get`.

use std::io::{IsTerminal as _, Write};

use clap::Args;
use milena_reports::format::controls::escape_controls;
use milena_schemas::difference::readable;
use serde_json::json;

use super::registry::{Version, kind, text};
use super::target::{Target, subject, version};
use crate::connect::block_on;
use crate::output::{CliResult, write_json};

/// The arguments of `milena schema get`.
#[derive(Args, Clone, Debug)]
pub struct Get {
    /// The subject. With --id, it only selects the context.
    #[arg(value_parser = subject(), required_unless_present = "id")]
    subject: Option<String>,
    /// The version; by default the latest.
    #[arg(long, value_parser = version())]
    version: Option<i32>,
    /// The id of the schema, as records carry it.
    #[arg(long, conflicts_with = "version")]
    id: Option<u32>,
    #[command(flatten)]
    target: Target,
}

pub fn run(arguments: &Get, out: &mut impl Write) -> CliResult {
    let (subject, Version { number, id, schema }) = block_on(async {
        let registry = arguments.target.open().await?;
        let subject = arguments.subject.as_deref().unwrap_or_default();
        match arguments.id {
            Some(id) => registry.version_with_id(id, subject).await,
            None => Ok((subject.to_owned(), registry.version(subject, arguments.version).await?)),
        }
    })?;
    if arguments.target.json {
        let report = json!({ "subject": subject, "version": number, "id": id,
            "type": kind(&schema).api_name(), "references": schema.references,
            "metadata": schema.metadata, "rules": schema.rule_set, "schema": text(&schema) });
        return Ok(write_json(&report, out)?);
    }
    let text = readable(kind(&schema), text(&schema));
    // A file must get the schema as it is.
    if std::io::stdout().is_terminal() {
        return Ok(writeln!(out, "{}", escape_controls(&text, "\n\t"))?);
    }
    Ok(writeln!(out, "{text}")?)
}
