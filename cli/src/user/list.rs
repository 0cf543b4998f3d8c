//! `milena user list`.

use std::io::Write;

use clap::Args;
use milena_admin::users;
use milena_client::admin::UserCredential;
use serde_json::json;

use crate::connect::Connect;
use crate::output::{CliResult, write_json};
use crate::table::Table;

/// The arguments of `milena user list`.
#[derive(Args, Clone, Debug)]
pub struct List {
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(arguments: &List, out: &mut impl Write) -> CliResult {
    let users: Vec<(String, Vec<UserCredential>)> =
        arguments.connect.run(async |admin| Ok(users::list(&admin).await?))?;
    if arguments.json {
        let credential =
            |it: &UserCredential| json!({ "mechanism": it.mechanism, "iterations": it.iterations });
        let user = |(user, credentials): &(String, Vec<UserCredential>)| {
            let credentials: Vec<_> = credentials.iter().map(credential).collect();
            json!({ "user": user, "credentials": credentials })
        };
        return Ok(write_json(&users.iter().map(user).collect::<Vec<_>>(), out)?);
    }
    if users.is_empty() {
        writeln!(out, "there are no users with passwords; `milena user add NAME` adds one")?;
        return Ok(());
    }
    let mut table = Table::new(&["USER", "MECHANISM", ">ITERATIONS"]);
    for (user, credentials) in &users {
        for credential in credentials {
            let iterations = credential.iterations.to_string();
            table.row([user.clone(), credential.mechanism.clone(), iterations]);
        }
    }
    Ok(table.write("", out)?)
}
