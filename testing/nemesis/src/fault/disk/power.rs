//! Cuts the power of nodes while a replica is reassigned and a transaction ends.
//!
//! The nodes are suspended first, so that they stop at the same moment. The option `reassign=false`
//! leaves out the reassignment, which needs three brokers and takes ten seconds. The option
//! `in-transaction` is the default if a transaction ends within two seconds.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde_json::Value;

use super::load::{DiskLoad, TOPIC};
use super::victim::{require, until};
use crate::cluster::plan::{ClusterNode, NodeId};
use crate::cluster::process::ChildProcess;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::fault::contract::{ActiveFault, Hit};
use crate::history::recorder::ENDING_TRANSACTIONS;
use crate::retry::holds_within;

/// About 4 MiB, which take several fetches.
const RECORD_COUNT: usize = 7000;
const VALUE_BYTES: usize = 600;
const THROTTLE_BYTES_PER_SECOND: u64 = 400_000;
const GROUP_TOPICS: [&str; 2] = ["__consumer_offsets", "__share_group_state"];
const TRANSACTION_WAIT: Duration = Duration::from_secs(2);
const TRANSACTION_POLL: Duration = Duration::from_micros(500);
/// How far into the end of a transaction a cut may be.
const MAX_DELAY_MICROS: u64 = 10_000;

pub fn cut_one(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    cut(&[hit.victim], deployment, hit)
}

/// Mostly hits two brokers, and otherwise a majority of three voters.
pub fn cut_two(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let (first, mut others) = match hit.controller.filter(|_| hit.random.one_in(3)) {
        Some(controller) => (controller, deployment.controller_ids()),
        None => (hit.victim, deployment.broker_ids()),
    };
    others.retain(|id| *id != first);
    let second = *hit.random.pick(&others).ok_or("this needs two nodes of each role")?;
    cut(&[first, second], deployment, hit)
}

pub fn cut_all(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    cut(&deployment.node_ids(), deployment, hit)
}

fn cut(victims: &[NodeId], deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let in_transaction = hit.options.take("in-transaction", await_ending_transaction())?;
    let is_durable = victims.len() > 1;
    let has_groups = is_durable && make_groups_durable(deployment)?;
    let reassigns = hit.options.take("reassign", deployment.broker_ids().len() >= 3)?;
    let prepared = reassigns.then(|| Reassignment::prepare(deployment, hit, is_durable));
    let mut reassignment = prepared.transpose()?;
    for id in victims.iter().filter(|_| has_groups) {
        // This saves the records from before the setting.
        deployment.volumes(*id).iter().try_for_each(|volume| volume.space().sync())?;
    }
    until("a transaction ends during a reassignment", || {
        reassignment.as_mut().map_or(Ok(()), |it| it.keep_running(deployment, hit))?;
        let is_due = |deployment: &Deployment| !reassigns || is_copying(deployment);
        if !is_due(deployment) || (in_transaction && !await_ending_transaction()) {
            return Ok(false);
        }
        std::thread::sleep(Duration::from_micros(hit.random.below(MAX_DELAY_MICROS)));
        signal(victims, deployment, ChildProcess::pause)?;
        if (!in_transaction || is_ending_transaction()) && is_due(deployment) {
            return Ok(true);
        }
        signal(victims, deployment, ChildProcess::resume).map(|()| false)
    })?;
    lose_page_caches(victims, deployment)?;
    hit.detail = format!("nodes {}", join(victims));
    hit.detail.extend(reassigns.then_some(", during a reassignment"));
    hit.detail.extend(in_transaction.then_some(", as a transaction ends"));
    let Some(mut reassignment) = reassignment else { return Ok(ActiveFault::default()) };
    Ok(ActiveFault::default().on_recovery(move |deployment| reassignment.finish(deployment)))
}

fn lose_page_caches(paused: &[NodeId], deployment: &mut Deployment) -> io::Result<()> {
    for id in paused {
        deployment.volumes(*id).iter().try_for_each(|volume| volume.shut_down())?;
    }
    paused.iter().try_for_each(|id| {
        deployment.kill(*id)?;
        deployment.volumes(*id).iter_mut().try_for_each(|volume| volume.remount())
    })
}

/// Applies the manual's setting for groups, and returns whether there are any.
fn make_groups_durable(deployment: &Deployment) -> io::Result<bool> {
    let mut topics = GROUP_TOPICS.to_vec();
    topics.retain(|topic| count_replicas(deployment, topic) > 0);
    for topic in &topics {
        deployment.access().administer(&["topic", "alter", topic, "--set", "flush.messages=1"])?;
    }
    Ok(!topics.is_empty())
}

fn signal(
    victims: &[NodeId],
    deployment: &mut Deployment,
    send: fn(&mut ChildProcess) -> io::Result<()>,
) -> RunResult {
    Ok(victims.iter().try_for_each(|id| deployment.members.process(*id).map_or(Ok(()), send))?)
}

fn is_ending_transaction() -> bool {
    ENDING_TRANSACTIONS.load(Ordering::Relaxed) > 0
}

fn await_ending_transaction() -> bool {
    holds_within(TRANSACTION_WAIT, TRANSACTION_POLL, is_ending_transaction)
}

fn is_copying(deployment: &Deployment) -> bool {
    count_replicas(deployment, TOPIC) == 3
}

/// Counts the logs of a topic's first partition.
fn count_replicas(deployment: &Deployment, topic: &str) -> usize {
    let directories = deployment.members.nodes().iter().flat_map(ClusterNode::data_directories);
    directories.filter(|data| data.join(format!("{topic}-0")).exists()).count()
}

fn join(ids: &[NodeId]) -> String {
    ids.iter().map(|id| id.0.to_string()).collect::<Vec<_>>().join(",")
}

/// A partition with two replicas, one of which moves to a third broker.
struct Reassignment {
    load: DiskLoad,
    log_directory: PathBuf,
    running: Option<(String, ChildProcess)>,
}

impl Reassignment {
    fn prepare(deployment: &Deployment, hit: &Hit, is_durable: bool) -> RunResult<Self> {
        let options = if is_durable { "-r 2 -c flush.messages=1" } else { "-r 2" };
        let mut load = DiskLoad::create(deployment.access(), 1, options)?;
        load.produce("", RECORD_COUNT, VALUE_BYTES)?;
        load.check_exactly()?;
        let log_directory = deployment.node(hit.victim)?.directory.clone();
        Ok(Self { load, log_directory, running: None })
    }

    /// Starts another reassignment if the last one has finished.
    fn keep_running(&mut self, deployment: &Deployment, hit: &mut Hit) -> RunResult {
        if !self.has_finished()? {
            return Ok(());
        }
        let topics: Value = self.load.call("topic describe TOPIC --json")?.parse()?;
        let replicas = topics[0]["partitions"][0]["replicas"].as_array().ok_or("no replicas")?;
        let is_replica = |id: &NodeId| replicas.contains(&id.0.into());
        let (old, new): (Vec<_>, _) = deployment.broker_ids().into_iter().partition(is_replica);
        let chosen = [old, new].map(|ids| hit.random.pick(&ids).copied());
        let targets = join(&Vec::from_iter(chosen.into_iter().flatten()));
        let line =
            format!("topic move TOPIC --to {targets} --throttle {THROTTLE_BYTES_PER_SECOND}");
        self.running = Some((line.clone(), self.load.launch(&line, &self.log_directory)?));
        Ok(())
    }

    /// Repeats the command if it has failed, which it may while nodes are down.
    fn has_finished(&mut self) -> io::Result<bool> {
        let Some((line, command)) = &mut self.running else { return Ok(true) };
        let Some(status) = command.ended()? else { return Ok(false) };
        if !status.success() {
            *command = self.load.launch(line, &self.log_directory)?;
        }
        Ok(status.success())
    }

    fn finish(&mut self, deployment: &Deployment) -> RunResult {
        require(self.has_finished()?, "the reassignment has not finished")?;
        deployment.check_health()?;
        self.load.check_exactly()?;
        self.load.delete()
    }
}
