//! A broker: the content of its disk, and the state of its process.

use std::sync::Arc;

use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::replica::follower::{LeaderAndEpoch, LogPosition};
use milena_cluster::replica::incomplete::IncompleteReplica;
use milena_cluster::replica::{PartitionFollower, PartitionLeader, ReplicaRules};
use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset, Uuid};
use milena_seeds::Rng;

use crate::replica_sim::log::{SimulatedLog, count};

/// State that outlives the process. Everything except unsynced records outlives the operating
/// system too.
#[derive(Clone, Debug, Default)]
pub struct BrokerDisk {
    pub log: SimulatedLog,
    /// The high watermark at the last checkpoint.
    pub high_watermark: usize,
    /// Identifies the current boot of the operating system, which holds the page cache.
    pub boot: u64,
    /// The loss witness: the broker epoch, and the boot in which it was registered.
    pub witness: Option<(BrokerEpoch, u64)>,
    /// The incarnation id of a registration that got no response, and the boot in which it was
    /// sent. The next process registers with the same id: a process that never learned its epoch
    /// has done nothing in it, and a new registration would remove the broker from the ISR.
    pub pending: Option<(Uuid, u64)>,
    pub is_marked: bool,
    /// Whether a batch before the end of the log is damaged and not repaired yet.
    pub has_gap: bool,
}

pub struct SimulatedBroker<R> {
    pub id: NodeId,
    /// The number of starts of its process.
    pub run: u64,
    pub disk: BrokerDisk,
    pub process: Option<ProcessRun<R>>,
    /// It is paused until then; messages to it wait.
    pub paused_until: u64,
    /// Whether it lost power and has not registered since.
    pub is_unaware: bool,
}

pub struct ProcessRun<R> {
    pub incarnation: Uuid,
    /// Its broker epoch, once it knows it.
    pub epoch: Option<BrokerEpoch>,
    pub image: Option<Arc<MetadataImage>>,
    pub leader_epoch: LeaderEpoch,
    pub high_watermark: Offset,
    pub role: PartitionRole<R>,
    pub wants_shut_down: bool,
    pub incomplete: Option<IncompleteReplica<R>>,
    /// Whether it started after a power cut, and has seen no leader since.
    pub awaits_first_leader: bool,
    /// The high watermark in the last response of the leader that it follows.
    pub leader_high_watermark: Option<Offset>,
}

pub enum PartitionRole<R> {
    /// No role yet, or the partition has no leader.
    Idle,
    Leader {
        machine: Box<PartitionLeader<R>>,
        /// Records that wait for acks=all, by their end offset.
        waiting: Vec<(Offset, u64)>,
    },
    Follower {
        machine: PartitionFollower,
        /// The fetch that it is about to send, with its number.
        wanted: Option<WantedFetch>,
    },
}

#[derive(Clone, Copy, Debug)]
pub struct WantedFetch {
    pub serial: u64,
    pub from: LeaderAndEpoch,
    pub fetch_offset: Offset,
    pub last_epoch: LeaderEpoch,
}

pub fn incarnation(id: NodeId, run: u64) -> Uuid {
    Uuid::from_u128((id.0 as u128) << 32 | u128::from(run) << 8 | 1)
}

impl<R: ReplicaRules> SimulatedBroker<R> {
    pub fn new(id: NodeId) -> Self {
        Self {
            id,
            run: 0,
            disk: BrokerDisk::default(),
            process: None,
            paused_until: 0,
            is_unaware: false,
        }
    }

    /// Persists and returns the incarnation id for the next registration.
    fn next_incarnation(&mut self) -> Uuid {
        let known = self.disk.pending.filter(|(_, boot)| *boot == self.disk.boot);
        let id = known.map_or_else(|| incarnation(self.id, self.run), |(id, _)| id);
        self.disk.pending = Some((id, self.disk.boot));
        id
    }

    /// Records a registration in the loss witness, so that no later process repeats the request.
    pub fn note_registration(&mut self, epoch: BrokerEpoch) {
        self.disk.witness = Some((epoch, self.disk.boot));
        self.disk.pending = None;
    }

    /// Returns the epoch of the previous registration if no records were lost since.
    pub fn previous_epoch(&self) -> Option<BrokerEpoch> {
        let (epoch, boot) = self.disk.witness?;
        (boot == self.disk.boot).then_some(epoch)
    }

    /// Returns the offsets of the log, with this high watermark.
    pub fn position(&self, high_watermark: Offset) -> LogPosition {
        let log = &self.disk.log;
        LogPosition {
            start_offset: Offset::ZERO,
            end_offset: log.end(),
            last_epoch: log.last_epoch(),
            high_watermark: high_watermark.min(log.end()),
            followed_epoch: log.followed_epoch.unwrap_or(LeaderEpoch::NONE),
        }
    }

    /// Kills the process. The high watermark falls back to an earlier checkpoint.
    pub fn kill(&mut self, rng: &mut Rng) {
        if let Some(process) = self.process.take() {
            let known = count(process.high_watermark) as u64;
            let noted = rng.within(self.disk.high_watermark.min(known as usize) as u64, known);
            self.disk.high_watermark = noted as usize;
        }
    }

    /// Kills the process and the operating system, losing some unsynced records.
    pub fn cut_power(&mut self, rng: &mut Rng) {
        self.kill(rng);
        let (synced, end) = (self.disk.log.synced as u64, self.disk.log.records.len() as u64);
        let kept = rng.within(synced, end) as usize;
        self.disk.log.truncate(kept);
        self.disk.log.followed_epoch = self.disk.log.synced_epoch;
        self.disk.log.sync();
        self.disk.high_watermark = self.disk.high_watermark.min(kept);
        self.disk.boot += 1;
        self.is_unaware = true;
    }

    pub fn start(&mut self) {
        self.run += 1;
        self.paused_until = 0;
        let incarnation = self.next_incarnation();
        self.process = Some(ProcessRun {
            incarnation,
            epoch: None,
            image: None,
            leader_epoch: LeaderEpoch::NONE,
            high_watermark: Offset(self.disk.high_watermark as i64),
            role: PartitionRole::Idle,
            wants_shut_down: false,
            incomplete: self.disk.is_marked.then(|| IncompleteReplica::new(self.id)),
            awaits_first_leader: self.previous_epoch().is_none(),
            leader_high_watermark: None,
        });
    }

    /// Returns whether the broker knows, or will know on startup, that its log may lack records.
    pub fn is_incomplete(&self) -> bool {
        self.disk.is_marked || self.process.as_ref().is_some_and(|it| it.incomplete.is_some())
    }

    /// Returns when the leader needs its next tick.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        match &self.process.as_ref()?.role {
            PartitionRole::Leader { machine, .. } => machine.deadline(),
            _ => None,
        }
    }
}
