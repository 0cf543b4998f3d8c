//! `milena topic delete`.

use std::io::Write;

use clap::Args;
use milena_protocol::error_code::ErrorCode;
use serde_json::json;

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

pub fn run(arguments: &Delete, out: &mut impl Write) -> CliResult {
    let question = format!("Delete topic {} with all records", arguments.names.join(", "));
    arguments.confirmation.confirm(&arguments.connect, &question)?;
    let names: Vec<&str> = arguments.names.iter().map(String::as_str).collect();
    let each = arguments
        .connect
        .run(async |admin| await_controller(&admin, admin.delete_topics(&names)).await)?;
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
        told.push(json!({ "name": name, "deleted": deleted }));
    }
    if arguments.json {
        write_json(&told, out)?;
    }
    if failed { Err(CliError::PartialFailure) } else { Ok(()) }
}
