//! `milena topic restore`.

use std::io::Write;

use clap::Args;
use milena_client::ClientError;
use milena_protocol::error_code::ErrorCode;
use milena_reports::command::{self, Command, RestoreTopic};
use serde_json::json;

use super::failure::print_topic_failure;
use crate::connect::Connect;
use crate::outage::await_controller;
use crate::output::{CliError, CliResult, counted, write_json};

/// The arguments of `milena topic restore`.
#[derive(Args, Clone, Debug)]
pub struct Restore {
    /// The deleted topic.
    name: String,
    /// Its id, if several deleted topics have this name; `milena tier status` lists them.
    #[arg(long)]
    id: Option<String>,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(arguments: &Restore, out: &mut impl Write) -> CliResult {
    let (name, id) = (&arguments.name, arguments.id.clone().unwrap_or_default());
    let restore = Command::RestoreTopic(RestoreTopic { name: name.clone(), id });
    let restored = arguments.connect.run(async |admin| {
        match await_controller(&admin, command::execute(&admin, &restore)).await {
            Err(CliError::Client(ClientError::Refused { refused, .. })) => {
                if refused.code == ErrorCode::TOPIC_ALREADY_EXISTS {
                    let message = format!("topic {name} exists; delete it to restore the old one");
                    return Err(CliError::Cannot(message));
                }
                print_topic_failure(name, &refused);
                Err(CliError::PartialFailure)
            }
            result => result,
        }
    })?;
    if arguments.json {
        let (id, partitions) = (restored.topic_id.to_string(), restored.num_partitions);
        write_json(&json!({ "name": name, "id": id, "partitions": partitions }), out)?;
    } else if let Ok(partitions) = usize::try_from(restored.num_partitions) {
        writeln!(out, "{name} restored: {}", counted(partitions, "partition"))?;
    } else {
        // The count needs the DescribeConfigs permission.
        writeln!(out, "{name} restored")?;
    }
    Ok(())
}
