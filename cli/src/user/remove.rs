//! `milena user remove`.

use std::io::Write;

use clap::Args;
use milena_admin::users::{self, parse_mechanism};
use milena_client::admin::{Acl, Admin, ScramMechanism};
use serde_json::json;

use crate::confirmation::Confirmation;
use crate::connect::Connect;
use crate::outage::await_controller;
use crate::output::{CliError, CliResult, print_failure, write_json};

/// The arguments of `milena user remove`.
#[derive(Args, Clone, Debug)]
pub struct Remove {
    /// The users to remove.
    #[arg(required = true)]
    names: Vec<String>,
    /// Removes only the password for this mechanism, and keeps the ACLs.
    #[arg(long, value_name = "MECHANISM", value_parser = parse_mechanism)]
    mechanism: Option<ScramMechanism>,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub fn run(arguments: &Remove, out: &mut impl Write) -> CliResult {
    let what = if arguments.mechanism.is_some() { "a password of user" } else { "user" };
    let question = format!("Remove {what} {}", arguments.names.join(", "));
    arguments.confirmation.confirm(&arguments.connect, &question)?;
    arguments.connect.run(async |admin| {
        let mut told = Vec::new();
        let mut failed = false;
        for user in &arguments.names {
            match remove(&admin, user, arguments.mechanism).await {
                Ok(acls) if arguments.json => {
                    let acls = Vec::from_iter(acls.iter().map(Acl::to_string));
                    told.push(json!({ "user": user, "removed": true, "removed_acls": acls }));
                }
                Ok(acls) => {
                    match arguments.mechanism.map(ScramMechanism::name) {
                        Some(name) => writeln!(out, "{user}: only the {name} password is removed")?,
                        None => writeln!(out, "{user} removed")?,
                    }
                    acls.iter().try_for_each(|acl| writeln!(out, "removed: {acl}"))?;
                }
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

async fn remove(admin: &Admin, user: &str, only: Option<ScramMechanism>) -> CliResult<Vec<Acl>> {
    let removed = await_controller(admin, users::remove(admin, user, only)).await;
    removed.map_err(|error| error.with_next_step("`milena user list` shows the users"))
}
