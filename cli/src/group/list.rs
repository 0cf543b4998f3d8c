//! `milena group list`.

use std::io::Write;

use clap::Args;
use milena_admin::groups::{GroupListing, list_all};
use milena_client::admin::Admin;
use serde_json::json;

use crate::connect::{Connect, block_on};
use crate::output::{CliError, ensure_complete, write_json};
use crate::table::Table;

/// The arguments of `milena group list`.
#[derive(Args, Clone, Debug)]
pub struct List {
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(arguments: &List, out: &mut impl Write) -> Result<(), CliError> {
    let GroupListing { groups, missing } = block_on(async {
        let admin = Admin::new(arguments.connect.client().await?);
        Ok(list_all(&admin).await?)
    })?;
    let whole = ensure_complete(&missing, "the groups that it coordinates are missing");
    if arguments.json {
        let told: Vec<_> = groups
            .iter()
            .map(|group| {
                json!({
                    "group": group.group,
                    "state": group.state,
                    "kind": group.kind,
                    "protocol_type": group.protocol_type,
                })
            })
            .collect();
        write_json(&told, out)?;
        return whole;
    }
    if groups.is_empty() && whole.is_ok() {
        writeln!(out, "there are no groups; a consumer with a `group.id` creates one")?;
        return Ok(());
    }
    let mut table = Table::new(&["GROUP", "STATE", "KIND"]);
    for group in &groups {
        table.row([group.group.clone(), group.state.clone(), group.kind.clone()]);
    }
    if !groups.is_empty() {
        table.write("", out)?;
    }
    whole
}
