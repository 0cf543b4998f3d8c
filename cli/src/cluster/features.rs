//! `milena cluster features`: shows and changes the feature levels of the cluster.

use std::collections::BTreeMap;
use std::io::Write;

use clap::{ArgGroup, Args, Subcommand};
use milena_admin::brokers::query_all_brokers;
use milena_client::ClientError;
use milena_client::admin::{Admin, LevelChange};
use milena_client::connection::Feature;
use milena_cluster::controller::features::KRAFT_VERSION;
use milena_cluster::metadata::image::{MILENA_VERSION, effective_level};
use milena_protocol::ids::NodeId;
use serde_json::{Value, json};

use super::arguments::ClusterArguments;
use crate::confirmation::Confirmation;
use crate::outage::await_controller;
use crate::output::{CliResult, ensure_complete, write_json};
use crate::table::Table;

/// The arguments of `milena cluster features`.
#[derive(Args, Clone, Debug)]
pub struct Features {
    #[command(subcommand)]
    change: Option<Change>,
    #[command(flatten)]
    shared: ClusterArguments,
}

#[derive(Clone, Debug, Subcommand)]
enum Change {
    /// Raise feature levels, once every node runs the new version.
    #[command(after_help = "\
Examples:
  milena cluster features upgrade --all --dry-run
  milena cluster features upgrade milena.version=7
  milena cluster features upgrade kraft.version=1")]
    Upgrade(Upgrade),
    /// Lower feature levels, before rolling nodes back to an older version.
    #[command(after_help = "\
Example:
  milena cluster features downgrade transaction.version=1 --dry-run")]
    Downgrade(Downgrade),
}

/// The arguments of `milena cluster features upgrade`.
#[derive(Args, Clone, Debug)]
#[command(group(ArgGroup::new("which").required(true)))]
struct Upgrade {
    /// The new levels.
    #[arg(value_name = "FEATURE=LEVEL", value_parser = level, group = "which")]
    levels: Vec<(String, i16)>,
    /// Upgrades every feature except kraft.version to the highest level that all live brokers
    /// support. metadata.version and milena.version cannot be downgraded afterwards.
    #[arg(long, group = "which")]
    all: bool,
    /// Validates the change without applying it.
    #[arg(long)]
    dry_run: bool,
}

/// The arguments of `milena cluster features downgrade`.
#[derive(Args, Clone, Debug)]
struct Downgrade {
    /// The new levels; 0 disables a feature.
    #[arg(value_name = "FEATURE=LEVEL", value_parser = level, required = true)]
    levels: Vec<(String, i16)>,
    #[command(flatten)]
    confirmation: Confirmation,
    /// Validates the change without applying it.
    #[arg(long)]
    dry_run: bool,
}

fn level(text: &str) -> Result<(String, i16), String> {
    let (name, level) = text.split_once('=').unwrap_or_default();
    match level.parse::<i16>() {
        Ok(level @ 0..) if name == MILENA_VERSION => Ok((name.to_owned(), effective_level(level))),
        Ok(level) if level >= 0 && !name.is_empty() => Ok((name.to_owned(), level)),
        _ => Err("use FEATURE=LEVEL, such as metadata.version=30".to_owned()),
    }
}

pub fn run(arguments: &Features, out: &mut impl Write) -> CliResult {
    let json = arguments.shared.json;
    arguments.shared.connect.run(async |admin| {
        let (before, whole) = supported_features(&admin).await?;
        match &arguments.change {
            None => {
                if json {
                    write_json(&features_json(&before), out)?;
                } else {
                    write(&before, out)?;
                }
                whole
            }
            Some(Change::Upgrade(Upgrade { levels, all, dry_run })) => {
                let levels = if *all { highest_levels(&before) } else { levels.clone() };
                let change = (LevelChange::Upgrade, *dry_run);
                update(&admin, &before, &levels, change, json, out).await
            }
            Some(Change::Downgrade(Downgrade { levels, dry_run, confirmation })) => {
                if !dry_run {
                    confirmation.confirm(&arguments.shared.connect, "Lower the feature levels")?;
                }
                let change = (LevelChange::Downgrade, *dry_run);
                update(&admin, &before, levels, change, json, out).await
            }
        }
    })
}

/// Returns the features with the levels that every live broker supports. The inner result is an
/// error if a broker does not respond; the controller then checks that broker's levels.
async fn supported_features(admin: &Admin) -> CliResult<(Vec<Feature>, CliResult)> {
    let features = async |node_id: NodeId| {
        let connection = admin.client().broker(node_id).await?;
        Ok::<_, ClientError>(connection.features().to_vec())
    };
    let parts = query_all_brokers(admin, features).await?;
    let mut common: BTreeMap<String, (Feature, usize)> = BTreeMap::new();
    for feature in parts.responses.iter().flat_map(|(_, features)| features) {
        let known = common.entry(feature.name.clone()).or_insert_with(|| (feature.clone(), 0));
        known.0.supported.min = known.0.supported.min.max(feature.supported.min);
        known.0.supported.max = known.0.supported.max.min(feature.supported.max);
        known.1 += 1;
    }
    let by_all = common.into_values().filter(|(_, brokers)| *brokers == parts.responses.len());
    let features = by_all.map(|(feature, _)| feature).collect();
    Ok((features, ensure_complete(&parts.failures, "its supported levels are not considered")))
}

/// Returns every feature that can be upgraded, with its highest level. Excludes `kraft.version`,
/// which changes how the voters are configured.
fn highest_levels(features: &[Feature]) -> Vec<(String, i16)> {
    let is_lower = |one: &&Feature| {
        one.finalized.unwrap_or(0) < one.supported.max && one.name != KRAFT_VERSION
    };
    let raised = features.iter().filter(is_lower);
    raised.map(|one| (one.name.clone(), one.supported.max)).collect()
}

async fn update(
    admin: &Admin,
    before: &[Feature],
    levels: &[(String, i16)],
    (change, dry_run): (LevelChange, bool),
    json: bool,
    out: &mut impl Write,
) -> CliResult {
    let level_of = |name: &str| {
        let feature = before.iter().find(|feature| feature.name == name);
        feature.and_then(|feature| feature.finalized).unwrap_or(0)
    };
    if !levels.is_empty() {
        await_controller(admin, admin.update_features(levels, change, dry_run)).await?;
    }
    let has_passed =
        |name: &str, level: i16| matches!(change, LevelChange::Upgrade) && level < level_of(name);
    if json {
        let results = levels.iter().map(|(name, level)| {
            let before = level_of(name);
            let (level, changed) =
                if has_passed(name, *level) { (before, false) } else { (*level, !dry_run) };
            json!({ "name": name, "before": before, "level": level, "changed": changed })
        });
        return Ok(write_json(&results.collect::<Vec<_>>(), out)?);
    }
    if levels.is_empty() {
        writeln!(out, "every feature is at the highest level that all live brokers support")?;
    }
    for (name, level) in levels {
        if *level == level_of(name) || has_passed(name, *level) {
            writeln!(out, "{name} is already at level {}", level_of(name))?;
            continue;
        }
        let verb = if dry_run { "could be changed" } else { "changed" };
        writeln!(out, "{name} {verb} from level {} to {level}", level_of(name))?;
    }
    Ok(())
}

/// Prints features as a table.
pub fn write(features: &[Feature], out: &mut impl Write) -> CliResult {
    let mut table = Table::new(&["FEATURE", ">LEVEL", ">SUPPORTED"]);
    for feature in features {
        table.row([
            feature.name.clone(),
            feature.finalized.map_or("–".to_owned(), |level| level.to_string()),
            format!("{}–{}", feature.supported.min, feature.supported.max),
        ]);
    }
    Ok(table.write("", out)?)
}

/// Converts features to JSON.
pub fn features_json(features: &[Feature]) -> Vec<Value> {
    let feature = |feature: &Feature| {
        json!({
            "name": feature.name,
            "finalized": feature.finalized,
            "supported": { "min": feature.supported.min, "max": feature.supported.max },
        })
    };
    features.iter().map(feature).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A mistyped argument must not change another feature or set another level.
    #[test]
    fn levels_are_read() {
        assert_eq!(level("metadata.version=30"), Ok(("metadata.version".to_owned(), 30)));
        for bad in ["", "metadata.version", "=1", "a=", "a=-1", "a=4.3", "a=99999"] {
            assert!(level(bad).is_err(), "{bad}");
        }
    }
}
