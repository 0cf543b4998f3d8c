//! `milena cluster leaders elect --unclean`: recovers partitions whose acknowledged records are
//! only on brokers that will not return. A live replica becomes the leader with the records that it
//! has. If there is none, live brokers take the partition over, and it starts empty.

use std::io::Write;

use clap::Args;
use milena_admin::reassignment::{ClusterSnapshot, avoided_brokers, build_snapshot};
use milena_client::admin::{Admin, Election, Move};
use milena_client::metadata::Partition;
use milena_client::settings::ProfileName;
use milena_cluster::replica::incomplete::POWER_LOSS_WAIT;
use milena_protocol::ids::NodeId;
use milena_protocol::partition::TopicPartition;

use super::elected::{SelectedTopic, report_elections};
use crate::confirmation;
use crate::connect::used_file;
use crate::outage::await_controller;
use crate::output::{CliError, CliResult, counted};
use crate::table::Table;

/// The flag that replaces the confirmation phrase.
const CONFIRMATION_ARGUMENT: &str = "--i-accept-that-records-may-be-lost";

/// Options for unclean elections.
#[derive(Args, Clone, Debug)]
pub struct Unclean {
    /// Elects any live replica for partitions without a leader. Acknowledged records that the
    /// replica lacks are lost permanently. If no live broker has a replica, the partition is
    /// reassigned to live brokers and starts empty. First shows what will be lost and asks for
    /// confirmation.
    #[arg(long)]
    unclean: bool,
    /// Confirms --unclean without prompting.
    #[arg(long, requires = "unclean")]
    i_accept_that_records_may_be_lost: bool,
    /// With --unclean: only shows what would be lost.
    #[arg(long, requires = "unclean", conflicts_with = "i_accept_that_records_may_be_lost")]
    dry_run: bool,
}

impl Unclean {
    /// Whether `--unclean` is set.
    pub fn is_wanted(&self) -> bool {
        self.unclean
    }
}

/// A partition without a leader, and the planned recovery.
struct LeaderlessPartition {
    place: TopicPartition,
    /// The new leader.
    leader: NodeId,
    /// Whether the new leader's replica was still being copied.
    is_copying: bool,
    /// The new replicas, if no live broker has one.
    moves_to: Option<Vec<NodeId>>,
}

/// Elects leaders for partitions that have none, after a confirmation.
pub async fn elect(
    admin: &Admin,
    selected: &[SelectedTopic],
    unclean: &Unclean,
    json: bool,
    out: &mut impl Write,
) -> CliResult {
    let mut seen = build_snapshot(
        &admin.describe_cluster().await?.brokers,
        &admin.list_topics().await?,
        &await_controller(admin, admin.reassignments()).await?,
    );
    seen.avoided = avoided_brokers(admin).await;
    let lost = lost(selected, &seen)?;
    if lost.is_empty() {
        return report_elections(&Vec::new(), "a leader", json, out);
    }
    if !json {
        show(&lost, out)?;
    }
    if unclean.dry_run {
        return Ok(());
    }
    if !unclean.i_accept_that_records_may_be_lost {
        if json {
            return Err(CliError::Usage(format!(
                "--json cannot prompt for confirmation: add {CONFIRMATION_ARGUMENT}"
            )));
        }
        let profile = used_file().and_then(|file| file.profile.as_ref());
        confirmation::confirm(&confirmation_phrase(profile), CONFIRMATION_ARGUMENT, out)?;
    }
    let moved = lost.iter().filter_map(|one| {
        let (topic, partition) = (one.place.topic.to_string(), one.place.partition);
        Some(Move { topic, partition, replicas: one.moves_to.clone()? })
    });
    let moves: Vec<Move> = moved.collect();
    if !moves.is_empty() {
        for (topic, partition, outcome) in await_controller(admin, admin.reassign(&moves)).await? {
            outcome.map_err(|refused| refused.of(format!("{topic}-{partition}")))?;
        }
    }
    let places: Vec<_> =
        lost.iter().map(|one| (one.place.topic.to_string(), one.place.partition)).collect();
    let elected = admin.elect_leaders(Election::Unclean, Some(&places));
    report_elections(&await_controller(admin, elected).await?, "a leader", json, out)?;
    if !json && lost.iter().any(|one| one.moves_to.is_none()) {
        writeln!(
            out,
            "A new leader may wait up to {} seconds for the replicas that are down before it \
             serves clients.",
            POWER_LOSS_WAIT.as_secs()
        )?;
    }
    Ok(())
}

/// Returns the phrase that the operator must type to accept data loss. It includes the profile
/// name, so that the operator notices if it is the wrong cluster.
fn confirmation_phrase(profile: Option<&ProfileName>) -> String {
    match profile {
        Some(profile) => format!("lose records of {profile}"),
        None => "lose records".to_owned(),
    }
}

/// Returns the selected partitions that have no leader.
fn lost(selected: &[SelectedTopic], seen: &ClusterSnapshot) -> CliResult<Vec<LeaderlessPartition>> {
    // A broker that restarts without the directory of an only replica remains its leader.
    let is_lost = |one: &&Partition| one.leader.is_none_or(|id| one.offline.contains(&id));
    let live_of = |one: &Partition| one.replicas.iter().copied().find(|id| seen.is_live(*id));
    let mut found = Vec::new();
    for (topic, partitions) in selected {
        let lost = partitions.iter().filter(is_lost);
        found.extend(lost.map(|one| (TopicPartition::new(&*topic.name, one.index), live_of(one))));
    }
    let moving: Vec<_> = seen.partitions.iter().filter(|one| one.reassignment.is_some()).collect();
    let gone = found.iter().filter(|(_, live)| live.is_none()).map(|(place, _)| place);
    let mut heirs = seen.replacement_replicas(gone);
    let lost = found.into_iter().map(|(place, live)| {
        let moves_to = heirs.remove(&place);
        let leader = live.or_else(|| moves_to.as_ref()?.first().copied());
        let leader = leader.ok_or_else(|| {
            CliError::Cannot("no live broker can become the leader: start one first".to_owned())
        })?;
        let is_copying = moving.iter().any(|one| one.id == place && one.is_adding(leader));
        Ok(LeaderlessPartition { place, leader, is_copying, moves_to })
    });
    lost.collect()
}

fn show(lost: &[LeaderlessPartition], out: &mut impl Write) -> CliResult {
    let mut table = Table::new(&["PARTITION", ">NEW LEADER", "WHAT IS LOST"]);
    for LeaderlessPartition { place, leader, is_copying, moves_to } in lost {
        let what = match moves_to {
            None if *is_copying => {
                format!("all records that broker {leader} has not replicated yet")
            }
            None => format!("acknowledged records that broker {leader} does not have"),
            Some(_) => "all records: no live broker has a replica".to_owned(),
        };
        table.row([place.to_string(), leader.to_string(), what]);
    }
    table.write("", out)?;
    writeln!(
        out,
        "\nThis permanently discards records of {}, even if a broker that has them comes back \
         later. If one can be\nstarted, do that instead.",
        counted(lost.len(), "partition")
    )?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This keeps an operator of several clusters from discarding records in the wrong one.
    #[test]
    fn the_confirmation_names_the_profile() {
        let prod = "prod".parse().unwrap();
        assert_eq!(confirmation_phrase(Some(&prod)), "lose records of prod");
        assert_eq!(confirmation_phrase(None), "lose records");
    }
}
