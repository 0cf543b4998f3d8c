//! `milena user list`.

use std::io::Write;

use clap::Args;
use milena_admin::users;
use milena_client::admin::UserCredential;
use milena_reports::format::timestamp;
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
            let expiry = users::old_password_expiry(credentials).and_then(timestamp::write);
            let credentials: Vec<_> = credentials.iter().map(credential).collect();
            json!({ "user": user, "credentials": credentials, "old_password_expires_at": expiry })
        };
        return Ok(write_json(&users.iter().map(user).collect::<Vec<_>>(), out)?);
    }
    if users.is_empty() {
        writeln!(out, "there are no users with passwords; `milena user add NAME` adds one")?;
        return Ok(());
    }
    let mut titles = vec!["USER", "MECHANISM", ">ITERATIONS"];
    if users.iter().any(|(_, credentials)| users::old_password_expiry(credentials).is_some()) {
        titles.push("OLD PASSWORD VALID UNTIL");
    }
    let mut table = Table::new(&titles);
    for (user, credentials) in &users {
        for credential in credentials {
            let iterations = credential.iterations.to_string();
            let cells = [user.clone(), credential.mechanism.clone(), iterations].into_iter();
            table.row(cells.chain(credential.old_password_expires_at.and_then(timestamp::write)));
        }
    }
    Ok(table.write("", out)?)
}
