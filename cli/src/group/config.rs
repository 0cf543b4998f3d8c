//! `milena group config`.

use std::io::Write;

use clap::Args;
use milena_client::admin::{ConfigChange, ConfigEntry};
use milena_cluster::configs;
use serde_json::json;

use crate::connect::Connect;
use crate::near_names;
use crate::outage::await_controller;
use crate::output::{CliResult, counted, write_json};
use crate::setting::{display_value, setting_with_unit, warn_of_unknown_keys};
use crate::table::Table;

/// The arguments of `milena group config`.
#[derive(Args, Clone, Debug)]
pub struct Config {
    /// The group id.
    group: String,
    /// Overrides a setting for this group.
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = setting_with_unit)]
    set: Vec<(String, String)>,
    /// Removes an override, so that the default applies.
    #[arg(short, long, value_name = "KEY")]
    unset: Vec<String>,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(arguments: &Config, out: &mut impl Write) -> CliResult {
    let Config { group, set, unset, json, connect } = arguments;
    warn_of_unknown_keys(unset, configs::group, configs::of_groups());
    let set = set.iter().cloned().map(|(key, value)| ConfigChange::Set(key, value));
    let changes: Vec<_> = set.chain(unset.iter().cloned().map(ConfigChange::Delete)).collect();
    connect.run(async |admin| {
        near_names::warn_of_misspelt_group(admin.client(), group).await;
        if changes.is_empty() {
            return show(admin.describe_group_configs(group).await?, *json, out);
        }
        await_controller(&admin, admin.alter_group_configs(group, &changes)).await?;
        if *json {
            return Ok(write_json(&json!({ "group": group, "changed": changes.len() }), out)?);
        }
        Ok(writeln!(out, "{group}: {} changed", counted(changes.len(), "setting"))?)
    })
}

fn show(mut entries: Vec<ConfigEntry>, json: bool, out: &mut impl Write) -> CliResult {
    entries.sort_by(|one, other| one.name.cmp(&other.name));
    let source = |entry: &ConfigEntry| entry.source.name();
    if json {
        let told =
            |it: &ConfigEntry| json!({ "name": it.name, "value": it.value, "source": source(it) });
        return Ok(write_json(&entries.iter().map(told).collect::<Vec<_>>(), out)?);
    }
    let mut table = Table::new(&["KEY", "VALUE", "SOURCE"]);
    for entry in &entries {
        table.row([entry.name.clone(), display_value(entry), source(entry).to_owned()]);
    }
    Ok(table.write("", out)?)
}
