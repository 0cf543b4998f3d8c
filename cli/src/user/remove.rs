//! `milena user remove`.

use std::io::Write;

use clap::Args;
use milena_client::admin::{Admin, ScramMechanism, UserChange};
use serde_json::json;

use super::credentials::{credentials, mechanism, unknown};
use crate::connect::{Connect, block_on};
use crate::outage::await_controller;
use crate::output::{CliError, print_failure, write_json};

/// The arguments of `milena user remove`.
#[derive(Args, Clone, Debug)]
pub struct Remove {
    /// The users to remove.
    #[arg(required = true)]
    names: Vec<String>,
    /// Removes only the password for this mechanism.
    #[arg(long, value_name = "MECHANISM", value_parser = mechanism)]
    mechanism: Option<ScramMechanism>,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(arguments: &Remove, out: &mut impl Write) -> Result<(), CliError> {
    block_on(async {
        let admin = Admin::new(arguments.connect.client().await?);
        let mut told = Vec::new();
        let mut failed = false;
        for user in &arguments.names {
            match remove(&admin, user, arguments.mechanism).await {
                Ok(()) if arguments.json => told.push(json!({ "user": user, "removed": true })),
                Ok(()) => writeln!(out, "{user} removed")?,
                Err(error) => {
                    failed = true;
                    print_failure(&error);
                    told.push(json!({ "user": user, "removed": false,
                        "message": error.to_string() }));
                }
            }
        }
        if arguments.json {
            write_json(&told, out)?;
        }
        if failed { Err(CliError::PartialFailure) } else { Ok(()) }
    })
}

async fn remove(admin: &Admin, user: &str, only: Option<ScramMechanism>) -> Result<(), CliError> {
    let credentials = credentials(admin, user).await?;
    let is_there = |it: &ScramMechanism| credentials.iter().any(|has| has.mechanism == it.name());
    let is_meant = |it: &ScramMechanism| only.is_none_or(|only| only == *it);
    let found: Vec<ScramMechanism> =
        ScramMechanism::ALL.into_iter().filter(|it| is_there(it) && is_meant(it)).collect();
    if found.is_empty() {
        return Err(unknown(user));
    }
    for mechanism in found {
        let removal = [UserChange::Remove { user: user.to_owned(), mechanism }];
        let each = await_controller(admin, admin.alter_users(&removal)).await?;
        for (user, result) in each {
            result.map_err(|refused| refused.of(format!("user {user}")))?;
        }
    }
    Ok(())
}
