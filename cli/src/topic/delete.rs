//! `milena topic delete`.

use std::collections::BTreeMap;
use std::io::Write;

use clap::Args;
use futures_util::future::join_all;
use milena_admin::undo::undo_of;
use milena_client::Refused;
use milena_client::admin::{Admin, Each};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Uuid;
use milena_reports::undo::Undo;
use serde_json::json;

use super::restore::print_undo;
use crate::confirmation::Confirmation;
use crate::connect::{Connect, with_suggestion};
use crate::outage::await_controller;
use crate::output::{CliError, CliResult, print_failure, write_json};

/// The arguments of `milena topic delete`.
#[derive(Args, Clone, Debug)]
pub struct Delete {
    /// The topics to delete.
    #[arg(required = true)]
    names: Vec<String>,
    /// Does not fail if a topic does not exist.
    #[arg(long)]
    if_exists: bool,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// Returns the ids of the topics, and the results of those that do not exist. A topic that is
/// created while the question is open is not the one that the user agrees to delete.
async fn identify<'a>(
    admin: &Admin,
    names: &[&'a str],
) -> CliResult<(Vec<(&'a str, Uuid)>, Each<()>)> {
    let (mut topics, mut absent) = (Vec::new(), Vec::new());
    for &name in names {
        match admin.describe_topic(name).await {
            Ok(topic) => topics.push((name, topic.id)),
            Err(error) => match error.code() {
                // Delete on the cluster is enough to delete a topic, but not to describe it.
                Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => topics.push((name, Uuid::ZERO)),
                Some(code @ ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
                    absent.push((name.to_owned(), Refused::check(code, None)));
                }
                _ => return Err(error.into()),
            },
        }
    }
    Ok((topics, absent))
}

pub fn run(arguments: &Delete, out: &mut impl Write) -> CliResult {
    let names: Vec<&str> = arguments.names.iter().map(String::as_str).collect();
    let (undos, each) = arguments.connect.run(async |admin| {
        let (topics, absent) = match arguments.confirmation.is_needed() {
            true => identify(&admin, &names).await?,
            false => (names.iter().map(|name| (*name, Uuid::ZERO)).collect(), Vec::new()),
        };
        let reports = join_all(names.iter().map(|name| undo_of(&admin, name))).await;
        let known = names.iter().zip(reports).filter_map(|(name, it)| Some((*name, it?.deletion)));
        let undos: BTreeMap<&str, Undo> = known.collect();
        let notice =
            |(name, undo): (&&str, &Undo)| format!("Deleting {name} {}.\n", undo.predicate());
        let notices: String = undos.iter().map(notice).collect();
        let question = format!("{notices}Delete topic {} with all records", names.join(", "));
        arguments.confirmation.confirm(&arguments.connect, &question)?;
        let mut each = await_controller(&admin, admin.delete_topics_by_id(&topics)).await?;
        each.extend(absent);
        Ok((undos, each))
    })?;
    let mut failed = false;
    let mut told = Vec::new();
    for (name, result) in each {
        let missing = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
        let deleted = match &result {
            Ok(()) => true,
            Err(refused) if arguments.if_exists && refused.code == missing => false,
            Err(refused) => {
                failed = true;
                print_failure(with_suggestion(refused.clone().of(format!("topic {name}")).into()));
                told.push(json!({ "name": name, "error": refused.code.to_string(),
                    "message": refused.message }));
                continue;
            }
        };
        if !arguments.json {
            writeln!(out, "{name} {}", if deleted { "deleted" } else { "did not exist" })?;
        }
        let undo = undos.get(name.as_str()).filter(|_| deleted);
        if let Some(undo) = undo.filter(|_| !arguments.json) {
            print_undo(undo, &format!("milena topic restore {name}"));
        }
        let mut result = json!({ "name": name, "deleted": deleted });
        if let Some(undo_ms) = undo.and_then(Undo::within_ms) {
            result["undo_ms"] = undo_ms.into();
        }
        told.push(result);
    }
    if arguments.json {
        write_json(&told, out)?;
    }
    if failed { Err(CliError::PartialFailure) } else { Ok(()) }
}
