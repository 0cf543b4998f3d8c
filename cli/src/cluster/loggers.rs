//! `milena cluster loggers`: shows and changes the log levels of a broker's components.

use std::collections::BTreeMap;
use std::io::Write;

use clap::{Args, Subcommand};
use milena_client::admin::{ConfigChange, Logger};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_reports::format::node_ids::join_ids;
use serde_json::json;

use super::arguments::{ClusterArguments, SelectedBrokers};
use crate::output::{CliError, CliResult, ensure_complete, write_json};
use crate::table::Table;

/// The arguments of `milena cluster loggers`.
#[derive(Args, Clone, Debug)]
pub struct Loggers {
    #[command(subcommand)]
    change: Option<Change>,
    #[command(flatten)]
    brokers: SelectedBrokers,
    #[command(flatten)]
    shared: ClusterArguments,
}

#[derive(Clone, Debug, Subcommand)]
enum Change {
    /// Set log levels: error, warn, info, debug or trace. They last until the broker restarts.
    #[command(after_help = "\
Examples:
  milena cluster loggers set milena_broker::replicas=debug --broker 2
  milena cluster loggers set root=warn")]
    Set {
        /// The loggers and their new levels; root covers every logger without a level of its own.
        #[arg(value_name = "LOGGER=LEVEL", value_parser = logger_level, required = true)]
        levels: Vec<(String, String)>,
    },
    /// Restore the log levels that the broker was started with.
    #[command(after_help = "\
Example:
  milena cluster loggers unset milena_broker::replicas --broker 2")]
    Unset {
        /// The loggers to reset.
        #[arg(value_name = "LOGGER", required = true)]
        loggers: Vec<String>,
    },
}

/// Parses `LOGGER=LEVEL` and converts the level to upper case, as the protocol requires.
fn logger_level(text: &str) -> Result<(String, String), String> {
    match text.rsplit_once('=') {
        Some((logger, level)) if !logger.is_empty() && !level.is_empty() => {
            Ok((logger.to_owned(), level.to_ascii_uppercase()))
        }
        _ => Err("use LOGGER=LEVEL, such as milena_broker::replicas=debug".to_owned()),
    }
}

impl Change {
    fn as_requested(&self) -> Vec<ConfigChange> {
        match self {
            Self::Set { levels } => {
                let set = |(logger, level): &(String, String)| {
                    ConfigChange::Set(logger.clone(), level.clone())
                };
                levels.iter().map(set).collect()
            }
            Self::Unset { loggers } => loggers.iter().cloned().map(ConfigChange::Delete).collect(),
        }
    }

    fn is_about(&self, name: &str) -> bool {
        match self {
            Self::Set { levels } => levels.iter().any(|(logger, _)| logger == name),
            Self::Unset { loggers } => loggers.iter().any(|logger| logger == name),
        }
    }
}

pub fn run(arguments: &Loggers, out: &mut impl Write) -> CliResult {
    let change = arguments.change.as_ref();
    let changes = change.map(Change::as_requested).unwrap_or_default();
    let answers = arguments.shared.connect.run(async |admin| {
        let change_and_list = async |node_id| {
            if !changes.is_empty() {
                admin.alter_loggers(node_id, &changes).await?;
            }
            admin.loggers(node_id).await
        };
        arguments.brokers.query(&admin, change_and_list).await
    });
    let answers = answers.map_err(explained)?;
    let whole = ensure_complete(&answers.failures, "its log levels are unknown");
    let is_told = |logger: &&Logger| change.is_none_or(|change| change.is_about(&logger.name));
    let told = answers.responses.iter().flat_map(|(node_id, loggers)| {
        loggers.iter().filter(is_told).map(|logger| (*node_id, logger))
    });
    write(told, arguments.shared.json, out)?;
    whole
}

/// Prints loggers, with one row for brokers that have the same level.
fn write<'a>(
    loggers: impl Iterator<Item = (NodeId, &'a Logger)>,
    json: bool,
    out: &mut impl Write,
) -> CliResult {
    if json {
        let told = loggers.map(|(node_id, logger)| {
            json!({ "broker": node_id.0, "name": logger.name, "level": logger.level })
        });
        return Ok(write_json(&told.collect::<Vec<_>>(), out)?);
    }
    let mut rows: BTreeMap<(&str, &str), Vec<NodeId>> = BTreeMap::new();
    for (node_id, logger) in loggers {
        rows.entry((&logger.name, &logger.level)).or_default().push(node_id);
    }
    let mut table = Table::new(&["LOGGER", "LEVEL", "BROKERS"]);
    for ((name, level), brokers) in rows {
        table.row([name.to_owned(), level.to_owned(), join_ids(brokers.iter())]);
    }
    Ok(table.write("", out)?)
}

/// Extends the rejection of a logger or level with the command that lists the loggers.
fn explained(error: CliError) -> CliError {
    match &error {
        CliError::Client(refusal) if refusal.code() == Some(ErrorCode::INVALID_CONFIG) => {
            let what = format!("{refusal}\n        `milena cluster loggers` shows the loggers");
            CliError::Cannot(what)
        }
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Levels may be lower case, and logger names may contain colons.
    #[test]
    fn levels_are_read() {
        let replicas = "milena_broker::replicas".to_owned();
        assert_eq!(
            logger_level("milena_broker::replicas=debug"),
            Ok((replicas, "DEBUG".to_owned()))
        );
        for bad in ["", "root", "=debug", "root="] {
            assert!(logger_level(bad).is_err(), "{bad}");
        }
    }
}
