//! The course of a run: the setup, the actions of its plan, and the recovery that must follow.

use std::rc::Rc;
use std::time::Duration;

use milena_client::admin::{Admin, Election, NewTopic};
use milena_client::error::ClientError;
use milena_cluster::mirror::commands::MirrorCommand;
use milena_cluster::mirror::ledger::{FenceMethod, MirrorPhase};
use milena_seeds::Rng;
use tokio::task::spawn_local;
use tokio::time::sleep;

use super::applications::{Applications, WRITERS};
use super::commands::{Commands, link};
use super::mishaps::Mishaps;
use super::observer::EVENTS;
use super::plan::Action;
use super::site::{LOCAL, Site, now};
use super::{ending, offsets};
use crate::clients::set_features;
use crate::layout::{COPIES, PARTITIONS, TOPIC};
use crate::plan::Fault;
use crate::progress::REST;

/// The time for each step of the recovery.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(45);
/// A promotion under faults is cancelled after this time.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(7);
/// Less than the applications write, in bytes per second.
const LOW_RATE: u64 = 1024;

struct Operator {
    site: Rc<Site>,
    commands: Commands,
    mishaps: Mishaps,
    applications: [Rc<Applications>; 2],
    rng: Rng,
}

/// Returns the violation, if the clusters do not recover or have the wrong records.
pub(super) async fn operate(site: Rc<Site>, actions: Vec<Action>) -> Result<(), String> {
    let mut operator = Operator::set_up(&site).await;
    for action in actions {
        site.note(format_args!("== {action}"));
        operator.act(action).await;
        sleep(Duration::from_millis(operator.rng.within(20, 1_000))).await;
    }
    site.ambush.set(None);
    while !site.faults.borrow().is_empty() {
        sleep(REST).await;
    }
    site.note("== no more faults");
    operator.recover().await
}

impl Operator {
    async fn set_up(site: &Rc<Site>) -> Self {
        let mut commands = Commands::connect(site).await;
        while site.is_serving.get() != [true; 2] {
            sleep(REST).await;
        }
        for (cluster, topics) in [(0, &[LOCAL, TOPIC, COPIES][..]), (1, &[LOCAL][..])] {
            while prepare(&commands.admins[cluster], topics).await.is_err() {
                sleep(REST).await;
            }
            spawn_local(offsets::watch(Rc::clone(site), cluster));
        }
        commands.create_events(0).await;
        let applications = [Applications::start(site, 0).await, Applications::start(site, 1).await];
        while !commands.send(1, commands.creation(1)).await {
            sleep(REST).await;
        }
        while ending::is_mirroring(site).is_err() || site.workload.borrow().read.is_empty() {
            sleep(REST).await;
        }
        let mut rng = Rng::new(!site.plan.seed);
        let mishaps = Mishaps { site: Rc::clone(site), rng: rng.fork() };
        Self { site: Rc::clone(site), commands, mishaps, applications, rng }
    }

    async fn act(&mut self, action: Action) {
        let Self { site, commands, mishaps, rng, .. } = self;
        if matches!(action, Action::Promote | Action::Cancel | Action::Failover | Action::Split) {
            let was_switched = site.is_switched();
            commands.reverse().await;
            if was_switched {
                sleep(Duration::from_millis(rng.below(4_000))).await;
            }
        }
        match action {
            Action::Wait => sleep(Duration::from_secs(2)).await,
            Action::Kill => mishaps.restart(Fault::Kill),
            Action::Stop => mishaps.restart(Fault::Stop),
            Action::CutPower => mishaps.cut_power(),
            Action::Freeze => mishaps.freeze(),
            Action::Partition => mishaps.partition(),
            Action::Sever => mishaps.sever(),
            Action::Outage => mishaps.cause_outage(),
            Action::Ambush => mishaps.lay_ambush(),
            Action::ElectPreferred => {
                let _ =
                    commands.admins[rng.index(2)].elect_leaders(Election::Preferred, None).await;
            }
            Action::RaiseEpochs => commands.raise_epochs().await,
            Action::ElectUnclean => mishaps.elect_unclean(commands).await,
            Action::Overtake => mishaps.overtake(commands).await,
            Action::Recreate => mishaps.recreate(commands).await,
            Action::Throttle => commands.limit_rate(Some(LOW_RATE)).await,
            Action::Pause => {
                // Offsets do not wait for a paused topic, so the copies are never paused alone.
                let topic = [TOPIC, EVENTS].get(rng.index(4)).map(|it| (*it).to_owned());
                commands.pause(site.secondary(), topic.into_iter().collect()).await;
            }
            Action::Resume => {
                commands.limit_rate(None).await;
                commands.resume(site.secondary()).await;
            }
            Action::Repair => commands.repair().await,
            Action::Promote => {
                commands.repair().await;
                commands.promote(PROMOTION_TIMEOUT).await;
            }
            Action::Cancel => _ = commands.promote(Duration::from_millis(rng.below(1_000))).await,
            Action::Failover | Action::Split => {
                site.is_split.set(action == Action::Split);
                commands.fail_over().await;
            }
            Action::Reverse => commands.reverse().await,
            Action::Repeat => {
                let recent = &commands.sent[commands.sent.len().saturating_sub(4)..];
                let (cluster, command) = recent[rng.index(recent.len())].clone();
                commands.send(cluster, command).await;
            }
            Action::Misdirect => self.misdirect().await,
        }
    }

    /// None of this may have an effect.
    async fn misdirect(&mut self) {
        let (primary, secondary) = (self.site.primary(), self.site.secondary());
        let (topics, fence, lags) = (Vec::new, FenceMethod::ReadOnly, Default::default());
        for command in [
            self.commands.creation(secondary),
            MirrorCommand::Promote { link: link(secondary), topics: topics(), fence },
            MirrorCommand::Failover {
                link: link(secondary),
                topics: topics(),
                lags,
                is_forced: false,
            },
        ] {
            if self.commands.send(primary, command).await {
                self.site.violation.replace(Some("a misdirected command is accepted".to_owned()));
            }
        }
        self.commands.try_reverse(primary).await;
        // The observer notices if a mirror or a fenced topic takes the record.
        let _ = self.applications[secondary].write(TOPIC, 0).await;
    }

    async fn recover(&mut self) -> Result<(), String> {
        self.commands.release_foreign_fence().await;
        self.commands.reverse().await;
        self.commands.limit_rate(None).await;
        self.commands.resume(self.site.secondary()).await;
        self.await_condition(ending::is_mirroring).await?;
        let before = self.site.workload.borrow().successes.clone();
        self.await_condition(|site| {
            let workload = site.workload.borrow();
            let stalled = WRITERS.iter().find(|it| workload.successes.get(*it) <= before.get(*it));
            stalled.map_or(Ok(()), |writer| Err(format!("the writer of {writer} stalls")))
        })
        .await?;
        self.site.workload.borrow_mut().has_stopped_writing = true;
        self.await_condition(|site| match site.workload.borrow().running[site.primary()] {
            0..=2 => ending::has_converged(site),
            _ => Err("the writers do not stop".to_owned()),
        })
        .await?;
        ending::check_records(&self.site)?;
        self.site.note("== the clusters are equal");
        match self.commands.promote(RECOVERY_TIMEOUT).await {
            true => Ok(()),
            false => Err("liveness: the last promotion does not complete".to_owned()),
        }
    }

    /// Waits, and does what an operator must do meanwhile. A command that timed out may yet arrive.
    async fn await_condition(
        &mut self,
        condition: impl Fn(&Site) -> Result<(), String>,
    ) -> Result<(), String> {
        let deadline = now() + RECOVERY_TIMEOUT;
        while let Err(missing) = condition(&self.site) {
            let cluster = self.site.secondary();
            if now() > deadline {
                let report = self.commands.describe(cluster).await;
                return Err(format!("liveness: {missing} ({report})"));
            }
            let entry = self.site.observer.borrow().entry(cluster, TOPIC).cloned();
            if entry.is_some_and(|it| it.is_mirror() && it.phase != MirrorPhase::Mirroring) {
                self.commands.resume(cluster).await;
            }
            self.commands.reverse().await;
            self.commands.repair().await;
            sleep(REST).await;
        }
        Ok(())
    }
}

async fn prepare(admin: &Admin, topics: &[&str]) -> Result<(), ClientError> {
    set_features(admin, None).await?;
    let partitions = |name: &str| if name == LOCAL { 1 } else { PARTITIONS };
    let topics: Vec<_> =
        topics.iter().map(|it| NewTopic::new(*it).partitions(partitions(it))).collect();
    admin.create_topics(&topics, false).await.map(drop)
}
