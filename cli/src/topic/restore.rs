//! `milena topic restore`.

use std::io::Write;

use clap::Args;
use milena_client::admin::{Admin, NewTopic};
use milena_cluster::tier::RESTORE_TOPIC_KEY;
use milena_protocol::error_code::ErrorCode;
use serde_json::json;

use super::failure::print_topic_failure;
use crate::connect::{Connect, block_on};
use crate::outage::await_controller;
use crate::output::{CliError, counted, write_json};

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

pub fn run(arguments: &Restore, out: &mut impl Write) -> Result<(), CliError> {
    let configs = vec![(RESTORE_TOPIC_KEY.to_owned(), arguments.id.clone().unwrap_or_default())];
    let topics = [NewTopic { configs, ..NewTopic::new(&arguments.name) }];
    let results = block_on(async {
        let admin = Admin::new(arguments.connect.client().await?);
        await_controller(&admin, admin.create_topics(&topics, false)).await
    })?;
    for (name, result) in results {
        let restored = result.map_err(|rejected| {
            if rejected.code == ErrorCode::TOPIC_ALREADY_EXISTS {
                return CliError::Cannot(format!(
                    "topic {name} exists; delete it to restore the old one"
                ));
            }
            print_topic_failure(&name, &rejected);
            CliError::PartialFailure
        })?;
        if arguments.json {
            let (id, partitions) = (restored.id.to_string(), restored.partitions);
            write_json(&json!({ "name": name, "id": id, "partitions": partitions }), out)?;
        } else if let Ok(partitions) = usize::try_from(restored.partitions) {
            writeln!(out, "{name} restored: {}", counted(partitions, "partition"))?;
        } else {
            // The count needs the DescribeConfigs permission.
            writeln!(out, "{name} restored")?;
        }
    }
    Ok(())
}
