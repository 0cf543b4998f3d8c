//! `milena quota …`: quotas for users, client ids and IP addresses.

use std::collections::BTreeMap;
use std::io::Write;

use clap::{Args, Subcommand};
use milena_client::admin::{QuotaEntity, QuotaSubject};
use milena_reports::format::setting::parse_quota;
use serde_json::{Value, json};

use crate::confirmation::Confirmation;
use crate::connect::{Connect, block_on};
use crate::outage::await_controller;
use crate::output::{CliError, CliResult, counted, format_bytes, json_object, write_json};
use crate::setting::setting;
use crate::table::Table;

/// The subcommands for quotas.
#[derive(Clone, Debug, Subcommand)]
pub enum QuotaCommand {
    /// List quotas.
    #[command(after_help = "Example:\n  milena quota list")]
    List(List),
    /// Set per-broker quotas for a user, a client id, both together, or an IP address.
    #[command(after_help = "\
Limits:
  producer_byte_rate        bytes per second
  consumer_byte_rate        bytes per second
  request_percentage        CPU time, where 100 is one core
  controller_mutation_rate  partitions created and deleted per second
  connection_creation_rate  new connections per second, only with --ip and --default-ip

Examples:
  milena quota set producer_byte_rate=1048576 --user alice
  milena quota set consumer_byte_rate=1048576 --default-user --client-id report
  milena quota set connection_creation_rate=20 --default-ip")]
    Set(Set),
    /// Remove quotas.
    #[command(after_help = "\
Examples:
  milena quota remove --user alice
  milena quota remove producer_byte_rate --default-user")]
    Remove(Remove),
}

/// The arguments of `milena quota list`.
#[derive(Args, Clone, Debug)]
pub struct List {
    #[command(flatten)]
    shared: Shared,
}

/// The arguments of `milena quota set`.
#[derive(Args, Clone, Debug)]
pub struct Set {
    /// The limits to set.
    #[arg(value_name = "LIMIT=VALUE", value_parser = limit, required = true)]
    limits: Vec<(String, f64)>,
    #[command(flatten)]
    clients: LimitedClients,
    /// Validates the quotas without applying them.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    shared: Shared,
}

/// The arguments of `milena quota remove`.
#[derive(Args, Clone, Debug)]
pub struct Remove {
    /// The limits to remove; by default, all that these clients have.
    #[arg(value_name = "LIMIT")]
    limits: Vec<String>,
    #[command(flatten)]
    clients: LimitedClients,
    #[command(flatten)]
    shared: Shared,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Args, Clone, Debug)]
struct Shared {
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

/// The clients to which a quota applies.
#[derive(Args, Clone, Debug, Default)]
#[group(required = true, multiple = true)]
struct LimitedClients {
    /// A user name.
    #[arg(long, value_name = "NAME", conflicts_with = "default_user")]
    user: Option<String>,
    /// The default for every user without a quota of its own.
    #[arg(long)]
    default_user: bool,
    /// A client id.
    #[arg(long, value_name = "ID", conflicts_with = "default_client_id")]
    client_id: Option<String>,
    /// The default for every client id without a quota of its own.
    #[arg(long)]
    default_client_id: bool,
    /// A client's IP address.
    #[arg(long, value_name = "ADDRESS", conflicts_with = "default_ip")]
    ip: Option<String>,
    /// The default for every IP address without a quota of its own.
    #[arg(long)]
    default_ip: bool,
}

impl LimitedClients {
    fn entity(&self) -> QuotaEntity {
        let parts = [
            (QuotaSubject::User, &self.user, self.default_user),
            (QuotaSubject::ClientId, &self.client_id, self.default_client_id),
            (QuotaSubject::Ip, &self.ip, self.default_ip),
        ];
        let named = parts.into_iter().filter(|(_, name, is_default)| name.is_some() || *is_default);
        QuotaEntity(named.map(|(subject, name, _)| (subject, name.clone())).collect())
    }
}

/// Parses LIMIT=VALUE.
fn limit(text: &str) -> Result<(String, f64), String> {
    let (name, value) = setting(text)?;
    let value = parse_quota(&name, &value).ok_or_else(|| {
        format!("{value:?} is not a number; use LIMIT=VALUE, such as producer_byte_rate=10MiB")
    })?;
    Ok((name, value))
}

/// Runs a quota command.
pub fn run(command: QuotaCommand, out: &mut impl Write) -> CliResult {
    block_on(async {
        match command {
            QuotaCommand::List(List { shared }) => list(&shared, out).await,
            QuotaCommand::Set(Set { limits, clients, dry_run, shared }) => {
                let changes: Vec<_> =
                    limits.into_iter().map(|(name, value)| (name, Some(value))).collect();
                shared.alter(&clients.entity(), &changes, dry_run, out).await
            }
            QuotaCommand::Remove(Remove { limits, clients, shared, confirmation }) => {
                let question = format!("Remove quotas of {}", clients.entity());
                confirmation.confirm(&shared.connect, &question)?;
                remove(&shared, &clients.entity(), limits, out).await
            }
        }
    })
}

async fn remove(
    shared: &Shared,
    entity: &QuotaEntity,
    limits: Vec<String>,
    out: &mut impl Write,
) -> CliResult {
    let admin = shared.connect.admin().await?;
    let there = admin.quotas_of(entity).await?;
    let missing = limits.iter().find(|limit| !there.contains_key(*limit));
    if there.is_empty() || missing.is_some() {
        let what = missing.map_or("limit", String::as_str);
        return Err(CliError::Cannot(format!(
            "{entity} has no {what}; `milena quota list` shows the quotas"
        )));
    }
    let limits = if limits.is_empty() { there.into_keys().collect() } else { limits };
    let changes: Vec<_> = limits.into_iter().map(|name| (name, None)).collect();
    shared.alter(entity, &changes, false, out).await
}

async fn list(shared: &Shared, out: &mut impl Write) -> CliResult {
    let admin = shared.connect.admin().await?;
    let quotas = admin.quotas().await?;
    if shared.json {
        let each = quotas
            .iter()
            .map(|(entity, quotas)| json!({ "clients": entity_json(entity), "limits": quotas }));
        return Ok(write_json(&each.collect::<Vec<_>>(), out)?);
    }
    if quotas.is_empty() {
        writeln!(out, "there are no quotas; `milena quota set --help` shows how to set one")?;
        return Ok(());
    }
    let mut table = Table::new(&["CLIENTS", "LIMIT", ">VALUE"]);
    for (entity, quotas) in &quotas {
        for (name, value) in quotas {
            table.row([entity.to_string(), name.clone(), format_limit(name, *value)]);
        }
    }
    Ok(table.write("", out)?)
}

impl Shared {
    async fn alter(
        &self,
        entity: &QuotaEntity,
        changes: &[(String, Option<f64>)],
        dry_run: bool,
        out: &mut impl Write,
    ) -> CliResult {
        let admin = self.connect.admin().await?;
        await_controller(&admin, admin.alter_quotas(entity, changes, dry_run)).await?;
        if self.json {
            let limits: BTreeMap<&str, Option<f64>> =
                changes.iter().map(|(name, value)| (name.as_str(), *value)).collect();
            let told = json!({ "clients": entity_json(entity), "limits": limits,
                "changed": !dry_run });
            return Ok(write_json(&told, out)?);
        }
        let is_removal = changes.iter().all(|(_, value)| value.is_none());
        let verb = match (dry_run, is_removal) {
            (true, _) => "could be set",
            (_, true) => "removed",
            (_, false) => "set",
        };
        Ok(writeln!(out, "{entity}: {} {verb}", counted(changes.len(), "limit"))?)
    }
}

/// Converts an entity to a JSON object of names by entity type. Null stands for the default.
fn entity_json(entity: &QuotaEntity) -> Value {
    json_object(entity.0.iter().map(|(subject, name)| (subject.name(), json!(name)))).into()
}

/// Formats a limit with its unit.
fn format_limit(name: &str, value: f64) -> String {
    match name {
        "producer_byte_rate" | "consumer_byte_rate" => format!("{}/s", format_bytes(value as i64)),
        "request_percentage" => format!("{value} %"),
        _ => format!("{value}/s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Another limit would be set than the one that was typed.
    #[test]
    fn limits_are_read_and_shown() {
        assert_eq!(limit("producer_byte_rate=1024"), Ok(("producer_byte_rate".to_owned(), 1024.0)));
        for bad in ["", "producer_byte_rate", "=1", "request_percentage=many"] {
            assert!(limit(bad).is_err(), "{bad}");
        }
        assert_eq!(format_limit("producer_byte_rate", 1536.0), "1.5 KiB/s");
        assert_eq!(format_limit("request_percentage", 12.5), "12.5 %");
        assert_eq!(format_limit("connection_creation_rate", 20.0), "20/s");
    }

    /// A quota would apply to other clients.
    #[test]
    fn clients_are_named_by_their_arguments() {
        let clients = LimitedClients {
            user: Some("alice".to_owned()),
            default_client_id: true,
            ..Default::default()
        };
        assert_eq!(clients.entity().to_string(), "user alice, default client-id");
    }
}
