//! One topic that moves back and forth. A cycle is: writes on the source, a failover or a
//! promotion, writes on both sides, a reversal during writes, and the checks.

use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use milena_client::consumer::Isolation;
use milena_client::group::CommittedOffset;
use milena_cluster::mirror::commands::MirrorCommand;
use milena_cluster::mirror::ledger::FenceMethod;
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex};
use milena_reports::mirror::{CheckScope, NodeLink, NodeTopic};
use milena_seeds::Rng;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::clients::{Ending, LaneClients, LaneHistory};
use super::invariants::{self, INPUT, OUTPUT, PartitionLog};
use super::session::{Session, TIMEOUT};
use crate::history::operation::{ClientOperation, OperationOutcome};
use crate::operator::{Failure, retry};

/// The share of planned switches, in per mille.
const PROMOTIONS: u64 = 150;

/// What the lanes of a run have done. Only cycles that have passed all checks count.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) failovers: u64,
    promotions: u64,
    acknowledged_records: u64,
    aborted_transactions: u64,
    quarantined_batches: u64,
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { failovers, promotions, acknowledged_records, .. } = self;
        write!(
            f,
            "{failovers} failovers and {promotions} promotions with {acknowledged_records} \
             records, {} open transactions aborted, {} batches quarantined",
            self.aborted_transactions, self.quarantined_batches
        )
    }
}

pub(super) struct Lane {
    source: Session,
    mirror: Session,
    /// The epoch of the last switch.
    epoch: LeaderEpoch,
    shared: Rc<LaneHistory>,
    history: Vec<ClientOperation>,
    rng: Rng,
    /// What it is doing, for the report of a failure.
    step: &'static str,
}

/// Both sides of a cycle, once all clients have stopped.
struct Split {
    is_failover: bool,
    /// The group in the promoted cluster, before its clients start.
    position: CommittedOffset,
    /// The source's logs and group, before the reversal.
    old_logs: [PartitionLog; 2],
    old_position: Option<CommittedOffset>,
    old_operations: Vec<ClientOperation>,
    new_logs: [PartitionLog; 2],
}

impl Lane {
    pub(super) fn new([source, mirror]: [Session; 2], rng: Rng) -> Self {
        let (epoch, shared, history) = (LeaderEpoch::NONE, Rc::default(), Vec::new());
        Self { source, mirror, epoch, shared, history, rng, step: "creating the link" }
    }

    /// Creates the group and the link.
    pub(super) async fn prepare(&self) -> Result<(), Failure> {
        let (source, mirror) = (&self.source, &self.mirror);
        let name = source.name.to_string();
        let start = [((name.clone(), PartitionIndex(INPUT as i32)), Offset::ZERO)].into();
        retry(TIMEOUT, async || {
            source.admin.set_group_offsets(&name, &start).await?;
            source.group_offset().await
        })
        .await?;
        let check = retry(TIMEOUT, async || mirror.check(source, CheckScope::Connection).await);
        let (source_cluster_id, settings) = (check.await?.cluster_id, source.as_source.clone());
        let creation =
            MirrorCommand::Create { link: name, settings, source_cluster_id, access_rank: None };
        mirror.command(creation).await?;
        retry(TIMEOUT, async || mirror.group_offset().await).await.map(drop)
    }

    /// Adds the state of both links to a failure.
    pub(super) async fn explain(&self, failure: &Failure) -> String {
        let (source, mirror) = (&self.source, &self.mirror);
        let (old, new) = (source.reports().await, mirror.reports().await);
        let (name, step, epoch) = (&source.name, self.step, self.epoch);
        let [old, new] = [old, new].map(|reports| match reports {
            Ok(reports) => Vec::from_iter(reports.iter().map(describe)).join("\n"),
            Err(failure) => failure.to_string(),
        });
        format!("{name}, epoch {epoch}, {step}: {failure}\nsource:\n{old}\nmirror:\n{new}")
    }

    pub(super) async fn cycle(&mut self, tally: &Mutex<Tally>) -> Result<(), Failure> {
        let is_failover = !self.rng.chance(PROMOTIONS);
        let old = LaneClients::begin(&self.source, &self.shared, &mut self.rng);
        self.let_clients_work().await;
        self.switch(is_failover).await?;
        let position = position_in(&self.mirror).await?;
        let new = LaneClients::begin(&self.mirror, &self.shared, &mut self.rng);
        self.let_clients_work().await;

        self.step = "reading the source";
        let ending = if is_failover { Ending::Abandoned } else { Ending::Settled };
        let old_operations = old.finish(ending).await?;
        let old_logs = self.read_source(&old_operations).await?;
        let old_position = if is_failover { None } else { Some(position_in(&self.source).await?) };
        self.reverse().await?;
        self.let_clients_work().await;
        let new_operations = new.finish(Ending::Settled).await?;
        let new_logs = self.await_equal_logs().await?;

        self.step = "checking";
        let operations = old_operations.iter().chain(&new_operations);
        let acknowledged = operations.filter(|it| it.outcome == OperationOutcome::Ok);
        let acknowledged = acknowledged.flat_map(ClientOperation::sends).count() as u64;
        self.history.extend(new_operations);
        let split =
            Split { is_failover, position, old_logs, old_position, old_operations, new_logs };
        self.check(split, tally).await?;
        let mut tally = tally.lock();
        tally.failovers += u64::from(is_failover);
        tally.promotions += u64::from(!is_failover);
        tally.acknowledged_records += acknowledged;
        std::mem::swap(&mut self.source, &mut self.mirror);
        Ok(())
    }

    async fn let_clients_work(&mut self) {
        sleep(Duration::from_millis(self.rng.within(50, 900))).await;
    }

    async fn switch(&mut self, is_failover: bool) -> Result<(), Failure> {
        self.step = if is_failover { "failing over" } else { "promoting" };
        let session = &self.mirror;
        let (link, topics) = (session.name.to_string(), Vec::new());
        let command = match is_failover {
            true => {
                MirrorCommand::Failover { link, topics, lags: Default::default(), is_forced: false }
            }
            false => MirrorCommand::Promote { link, topics, fence: FenceMethod::ReadOnly },
        };
        session.command(command).await?;
        let epoch = retry(TIMEOUT, async || {
            let topics = topics_in(session).await?;
            let epochs = topics.iter().filter_map(|it| Some(it.entry.phase.promotion()?.epoch));
            // A broker that lags reports an earlier switch.
            Ok(epochs.max().filter(|epoch| *epoch > self.epoch.0).ok_or("it does not end")?)
        });
        self.epoch = LeaderEpoch(epoch.await?);
        Ok(())
    }

    /// Reads the source's logs, with all that it has acknowledged or the mirror has copied.
    async fn read_source(
        &self,
        operations: &[ClientOperation],
    ) -> Result<[PartitionLog; 2], Failure> {
        retry(TIMEOUT, async || {
            let copies = self.mirror.read_all(Isolation::ReadUncommitted).await?;
            let logs = self.source.read_all(Isolation::ReadUncommitted).await?;
            let has_copies =
                logs.iter().zip(&copies).all(|(log, it)| log.end >= it.switch_offset(self.epoch));
            let mut sends = operations.iter().flat_map(ClientOperation::sends);
            let has_sends = sends
                .all(|it| it.offset.is_none_or(|offset| offset.0 < logs[it.key.0 as usize].end));
            if has_copies && has_sends { Ok(logs) } else { Err("it lacks records".into()) }
        })
        .await
    }

    async fn reverse(&mut self) -> Result<(), Failure> {
        self.step = "reversing";
        let (old, new) = (&self.source, &self.mirror);
        let command = retry(TIMEOUT, async || {
            let check = old.check(new, CheckScope::Reversal).await?;
            let reversed = check.topics.values().find_map(|it| it.reversed.clone());
            let reversed = reversed.filter(|it| it.promoted_epoch == self.epoch.0);
            Ok(MirrorCommand::Reverse {
                link: old.name.to_string(),
                settings: new.as_source.clone(),
                topics: vec![reversed.ok_or_else(|| format!("the check finds {check:?}"))?],
                source_cluster_id: check.cluster_id,
                access_rank: check.access_rank,
            })
        });
        old.command(command.await?).await
    }

    /// Waits until the reversal has ended, and no transaction is open on either side.
    async fn await_equal_logs(&mut self) -> Result<[PartitionLog; 2], Failure> {
        self.step = "waiting for equal logs";
        let (old, new) = (&self.source, &self.mirror);
        retry(TIMEOUT, async || {
            let mut topics = topics_in(old).await?;
            // A broker that lags reports an earlier reversal.
            topics.retain(|it| it.partitions.iter().any(|led| led.leader_epoch > self.epoch.0));
            if !topics.iter().any(|it| it.entry.reversed_epoch.is_none()) {
                return Err("the reversal does not end".into());
            }
            let logs = new.read_all(Isolation::ReadCommitted).await?;
            if logs.iter().any(|log| log.end < log.high_watermark) {
                return Err("a transaction stays open".into());
            }
            if old.read_all(Isolation::ReadCommitted).await? != logs {
                return Err("the logs differ".into());
            }
            Ok(logs)
        })
        .await
    }

    async fn check(&mut self, split: Split, tally: &Mutex<Tally>) -> Result<(), Failure> {
        let Split { old_logs, new_logs, position, .. } = &split;
        let switch = new_logs.each_ref().map(|log| log.switch_offset(self.epoch));
        for index in [INPUT, OUTPUT] {
            let name = format!("{}-{index}", self.source.name);
            let named = |failure| format!("{name}, switched at {}: {failure}", switch[index]);
            let replicas = self.source.user.data_directories().into_iter().map(|it| it.join(&name));
            let (old, new) = (&old_logs[index], &new_logs[index]);
            let aborted = invariants::check_prefix(old, new, self.epoch).map_err(named)?;
            let kept = invariants::check_quarantine(old, switch[index], replicas).map_err(named)?;
            tally.lock().aborted_transactions += aborted;
            tally.lock().quarantined_batches += kept;
        }
        invariants::check_group(new_logs, switch, position.offset.0)?;
        if let Some(old) = &split.old_position {
            invariants::check_promotion(old_logs, switch, [old.offset.0, position.offset.0])?;
        }
        self.history.extend(match split.is_failover {
            true => invariants::after_failover(&split.old_operations, switch),
            false => split.old_operations.clone(),
        });
        invariants::check_history(&mut self.history, &self.shared.recorder, new_logs)?;
        self.check_follower(new_logs).await
    }

    /// Checks the group and the leader epochs of the former source.
    async fn check_follower(&mut self, logs: &[PartitionLog; 2]) -> Result<(), Failure> {
        self.step = "checking the reversed side";
        let session = &self.source;
        let position = position_in(session).await?;
        invariants::check_group(logs, logs.each_ref().map(|log| log.end), position.offset.0)?;
        let batches = |index: usize| logs[index].batches().map(|it| it.leader_epoch()).max();
        let highest = [batches(INPUT).max(Some(position.leader_epoch)), batches(OUTPUT)];
        // The reads have put epochs into the client's metadata that its leaders have accepted.
        let known = session.admin.client().topic(&session.name, false).await?;
        match known.partitions.iter().zip(highest).find(|(it, seen)| Some(it.leader_epoch) < *seen)
        {
            Some(found) => Err(format!("a leader epoch is too low: {found:?}").into()),
            None => Ok(()),
        }
    }
}

fn describe(report: &NodeLink) -> String {
    let topic = report.topics.values().next().map(|it| (&it.entry, &it.partitions));
    format!("  {topic:?}, {:?}, {:?}", report.fetch_error, report.coordinator)
}

async fn position_in(session: &Session) -> Result<CommittedOffset, Failure> {
    retry(TIMEOUT, async || session.group_offset().await).await
}

async fn topics_in(session: &Session) -> Result<Vec<NodeTopic>, Failure> {
    Ok(session.reports().await?.into_iter().flat_map(|it| it.topics.into_values()).collect())
}
