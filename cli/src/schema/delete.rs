//! `milena schema delete`.

use std::io::Write;

use clap::Args;
use serde_json::json;

use super::target::{Target, subject, version};
use crate::confirmation::Confirmation;
use crate::connect::block_on;
use crate::output::{CliError, CliResult, write_json};

/// The arguments of `milena schema delete`.
#[derive(Args, Clone, Debug)]
pub struct Delete {
    /// The subject.
    #[arg(value_parser = subject())]
    subject: String,
    /// Deletes only this version.
    #[arg(long, value_parser = version())]
    version: Option<i32>,
    /// Also removes the schemas, so that records which use them cannot be decoded. By
    /// default they are only hidden, and their ids still resolve.
    #[arg(long)]
    permanent: bool,
    /// Does not fail if there is nothing to delete.
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    target: Target,
}

pub fn run(arguments: &Delete, out: &mut impl Write) -> CliResult {
    let Delete { subject, version, permanent, target, .. } = arguments;
    let what = match version {
        Some(number) => format!("version {number} of {subject}"),
        None => format!("subject {subject}"),
    };
    let is_deleted = block_on(delete(arguments, &what))?;
    if target.json {
        let report = json!({ "subject": subject, "version": version, "deleted": is_deleted,
            "permanent": permanent });
        return Ok(write_json(&report, out)?);
    }
    let result = match (is_deleted, permanent) {
        (false, _) => "did not exist",
        (true, true) => "deleted permanently",
        (true, false) => "deleted; its records can still be decoded",
    };
    Ok(writeln!(out, "{what} {result}")?)
}

/// Returns whether there was something to delete.
async fn delete(arguments: &Delete, what: &str) -> CliResult<bool> {
    let Delete { subject, version, permanent, if_exists, confirmation, target } = arguments;
    let registry = target.open().await?;
    let mut numbers = registry.numbers(subject).await?;
    numbers.retain(|(number, _)| version.is_none_or(|wanted| wanted == *number));
    let is_live = numbers.iter().any(|(_, is_deleted)| !is_deleted);
    if numbers.is_empty() || !(is_live || *permanent) {
        let problem = match numbers.is_empty() {
            true => "does not exist; `milena schema describe SUBJECT` shows the versions",
            false => "is already deleted; --permanent removes it",
        };
        return if *if_exists {
            Ok(false)
        } else if registry.numbers(subject).await?.is_empty() {
            Err(registry.no_subject(subject).await)
        } else {
            Err(CliError::Cannot(format!("{what} {problem}")))
        };
    }
    let question = match permanent {
        true => format!("Records that use it can no longer be decoded.\nPermanently delete {what}"),
        false => format!("Delete {what}"),
    };
    match registry.urls() {
        Some(urls) => confirmation.confirm_locally(&format!("{question} in {urls}"))?,
        None => confirmation.confirm(&target.connect, &question)?,
    }
    if is_live {
        registry.delete(subject, *version, false).await?;
    }
    if *permanent {
        let deleted = registry.delete(subject, *version, true).await;
        deleted.map_err(|error| error.with_left_behind(format!("{what} is soft-deleted")))?;
    }
    Ok(true)
}
