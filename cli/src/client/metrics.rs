//! `milena client metrics …`: manages the subscriptions that determine which metrics clients send.

use std::collections::BTreeMap;
use std::io::Write;

use clap::{Args, Subcommand};
use milena_client::admin::{Admin, ConfigChange};
use milena_cluster::client_metrics::BASIC_METRICS;
use serde_json::json;

use crate::confirmation::Confirmation;
use crate::connect::{Connect, block_on};
use crate::outage::await_controller;
use crate::output::{CliError, CliResult, counted, write_json};
use crate::setting::setting_with_unit;
use crate::table::Table;

/// The subscription that `enable` creates.
const DEFAULT_SUBSCRIPTION: &str = "default";
const DEFAULT_INTERVAL_MS: &str = "60000";

/// The subcommands for client metrics subscriptions.
#[derive(Clone, Debug, Subcommand)]
pub enum MetricsCommand {
    /// Request the basic metrics from all clients: latencies and throttle times, once a minute.
    #[command(after_help = "\
This creates the subscription `default`. Connected clients follow it within five minutes.
Releases that a request would harm are never asked: librdkafka before 2.10.1, Java before 3.7.2.

Example:
  milena client metrics enable")]
    Enable(Shared),
    /// List the subscriptions.
    #[command(after_help = "Example:\n  milena client metrics list")]
    List(Shared),
    /// Create or update a subscription.
    #[command(after_help = "\
Settings:
  metrics      metric name prefixes, separated by commas; * for all
  interval.ms  the push interval, 300000 by default
  match        which clients send them: ATTRIBUTE=EXPRESSION, separated by commas, of client_id,
               client_instance_id, client_software_name, client_software_version,
               client_source_address and client_source_port

Example:
  milena client metrics set orders 'metrics=*' interval.ms=10000 'match=client_id=orders-.*'")]
    Set(Set),
    /// Remove a subscription.
    #[command(after_help = "Example:\n  milena client metrics remove orders")]
    Remove(Remove),
}

/// The arguments of `milena client metrics set`.
#[derive(Args, Clone, Debug)]
pub struct Set {
    /// The name of the subscription.
    name: String,
    /// The subscription settings to apply.
    #[arg(value_name = "KEY=VALUE", value_parser = setting_with_unit, required = true)]
    settings: Vec<(String, String)>,
    #[command(flatten)]
    shared: Shared,
}

/// The arguments of `milena client metrics remove`.
#[derive(Args, Clone, Debug)]
pub struct Remove {
    /// The name of the subscription.
    name: String,
    #[command(flatten)]
    shared: Shared,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Args, Clone, Debug)]
pub struct Shared {
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(command: &MetricsCommand, out: &mut impl Write) -> CliResult {
    block_on(async {
        match command {
            MetricsCommand::Enable(shared) => {
                let changes = vec![
                    ConfigChange::Set("metrics".to_owned(), BASIC_METRICS.join(",")),
                    ConfigChange::Set("interval.ms".to_owned(), DEFAULT_INTERVAL_MS.to_owned()),
                ];
                shared.alter(DEFAULT_SUBSCRIPTION, changes, out).await
            }
            MetricsCommand::List(shared) => list(shared, out).await,
            MetricsCommand::Set(Set { name, settings, shared }) => {
                let set = settings.iter().cloned();
                let changes = set.map(|(key, value)| ConfigChange::Set(key, value)).collect();
                shared.alter(name, changes, out).await
            }
            MetricsCommand::Remove(Remove { name, shared, confirmation }) => {
                confirmation.confirm(&shared.connect, &format!("Remove subscription {name}"))?;
                let admin = shared.connect.admin().await?;
                if !admin.metrics_subscriptions().await?.contains(name) {
                    return Err(CliError::Cannot(format!(
                        "there is no subscription {name}; `milena client metrics list` shows them"
                    )));
                }
                let settings = settings(&admin, name).await?.into_keys();
                shared.alter(name, settings.map(ConfigChange::Delete).collect(), out).await
            }
        }
    })
}

async fn list(shared: &Shared, out: &mut impl Write) -> CliResult {
    let admin = shared.connect.admin().await?;
    let mut subscriptions = BTreeMap::new();
    for name in admin.metrics_subscriptions().await? {
        let settings = settings(&admin, &name).await?;
        subscriptions.insert(name, settings);
    }
    if shared.json {
        return Ok(write_json(&subscriptions, out)?);
    }
    if subscriptions.is_empty() {
        writeln!(out, "there are no subscriptions; `milena client metrics enable` creates one")?;
        return Ok(());
    }
    let mut table = Table::new(&["NAME", "METRICS", ">INTERVAL", "CLIENTS"]);
    for (name, settings) in subscriptions {
        let value = |key: &str| settings.get(key).cloned().unwrap_or_default();
        let clients = Some(value("match")).filter(|clients| !clients.is_empty());
        let interval = format!("{} ms", value("interval.ms"));
        // Written out, the metrics of `enable` would fill several lines.
        let metrics = value("metrics").replace(&BASIC_METRICS.join(","), "(basic)");
        table.row([name, metrics, interval, clients.unwrap_or("all".to_owned())]);
    }
    Ok(table.write("", out)?)
}

/// Returns the settings of a subscription, including defaults.
async fn settings(admin: &Admin, name: &str) -> CliResult<BTreeMap<String, String>> {
    let entries = admin.describe_metrics_subscription(name).await?.into_iter();
    Ok(entries.map(|entry| (entry.name, entry.value.unwrap_or_default())).collect())
}

impl Shared {
    async fn alter(
        &self,
        name: &str,
        changes: Vec<ConfigChange>,
        out: &mut impl Write,
    ) -> CliResult {
        let admin = self.connect.admin().await?;
        await_controller(&admin, admin.alter_metrics_subscription(name, &changes)).await?;
        if self.json {
            return Ok(write_json(&json!({ "subscription": name, "changed": true }), out)?);
        }
        Ok(writeln!(out, "subscription {name}: {} changed", counted(changes.len(), "setting"))?)
    }
}
