//! A broker's machine: its disks, which outlive processes, and the running process.

use std::collections::{BTreeMap, BTreeSet};

use milena_cluster::controller::isr::IsrChange;
use milena_cluster::metadata::image::{MetadataImage, PartitionImage};
use milena_protocol::ids::{BrokerEpoch, NodeId, PartitionIndex, Uuid};
use milena_seeds::Rng;

pub type PartitionKey = (Uuid, PartitionIndex);

#[derive(Clone, Debug)]
pub struct ReplicaLog {
    pub directory: Uuid,
    /// Each record is identified by a unique number.
    pub records: Vec<u64>,
}

#[derive(Debug)]
pub struct BrokerHost {
    pub id: NodeId,
    pub directories: Vec<Uuid>,
    /// The directories that failed since the process started.
    pub failed: Vec<Uuid>,
    pub logs: BTreeMap<PartitionKey, ReplicaLog>,
    pub process: Option<BrokerProcess>,
    /// The broker epoch stored on disk, if all acknowledged records are on disk too.
    pub witness: Option<BrokerEpoch>,
    pub starts: u64,
    /// The first process that knows of a loss not yet reported to the controller.
    pub lost_before: Option<u64>,
    /// The number of directories ever used.
    disks: u64,
}

#[derive(Clone, Debug)]
pub struct BrokerProcess {
    pub start: u64,
    /// The broker epoch from its registration.
    pub epoch: Option<BrokerEpoch>,
    pub view: MetadataImage,
    pub wants_stop: bool,
    /// ISR proposals whose outcome it does not know yet.
    pub pending: BTreeMap<PartitionKey, PendingProposal>,
}

/// A leader's proposals for one partition epoch.
#[derive(Clone, Debug)]
pub struct PendingProposal {
    pub change: IsrChange,
    /// All replicas proposed in that epoch, since a duplicate of any proposal may still be
    /// accepted.
    pub counted: BTreeSet<NodeId>,
    /// Whether it names an ineligible replica, so that a new proposal is needed.
    pub is_refused: bool,
}

impl BrokerHost {
    /// Creates a machine with two disks and a running process.
    pub fn new(id: i32) -> Self {
        let mut host = Self {
            id: NodeId(id),
            directories: Vec::new(),
            failed: Vec::new(),
            logs: BTreeMap::new(),
            process: None,
            witness: None,
            starts: 0,
            lost_before: None,
            disks: 0,
        };
        host.start();
        host
    }

    pub fn incarnation(&self, start: u64) -> Uuid {
        Uuid::from_u128(1_000_000 * (1 + self.id.0 as u128) + start as u128)
    }

    /// Starts a process, with a new disk in place of each that failed.
    pub fn start(&mut self) {
        assert!(self.process.is_none());
        self.starts += 1;
        if !self.failed.is_empty() {
            // A new disk has no witness.
            self.witness = None;
            self.lost_before = Some(self.starts);
        }
        self.directories.retain(|directory| !self.failed.contains(directory));
        self.failed.clear();
        while self.directories.len() < 2 {
            self.disks += 1;
            let number = 100_000 * (1 + self.id.0 as u128) + self.disks as u128;
            self.directories.push(Uuid::from_u128(number));
        }
        self.process = Some(BrokerProcess {
            start: self.starts,
            epoch: None,
            view: MetadataImage::default(),
            wants_stop: false,
            pending: BTreeMap::new(),
        });
    }

    /// Powers off the machine, losing unsynced data.
    pub fn cut_power(&mut self, rng: &mut Rng) {
        self.process = None;
        self.witness = None;
        self.lost_before = Some(self.starts + 1);
        for log in self.logs.values_mut() {
            let length = rng.below(log.records.len() as u64 + 1) as usize;
            log.records.truncate(length);
        }
    }

    /// Fails a disk. The process exits when its last disk fails.
    pub fn lose_disk(&mut self, directory: Uuid) {
        self.failed.push(directory);
        self.logs.retain(|_, log| log.directory != directory);
        if self.directories.iter().all(|directory| self.failed.contains(directory)) {
            self.process = None;
            self.witness = None;
            self.lost_before = Some(self.starts + 1);
        }
    }

    /// Returns the process once it is registered and has read its own registration.
    pub fn current(&self) -> Option<&BrokerProcess> {
        let process = self.process.as_ref()?;
        let epoch = process.epoch?;
        let known = process.view.broker(self.id)?;
        (known.epoch == epoch).then_some(process)
    }

    /// Returns the process's view of a partition for which it has a replica with a usable log.
    pub fn replica(&self, key: PartitionKey) -> Option<&PartitionImage> {
        let partition = self.current()?.view.partition(key.0, key.1)?;
        let is_there = partition.replicas.contains(&self.id) && self.logs.contains_key(&key);
        is_there.then_some(partition)
    }

    /// Returns the process's view of a partition that it believes it leads.
    pub fn led(&self, key: PartitionKey) -> Option<&PartitionImage> {
        let is_fenced = self.current()?.view.broker(self.id)?.fenced;
        self.replica(key).filter(|partition| partition.leader == self.id && !is_fenced)
    }

    /// Applies new metadata: creates the logs of assigned partitions and drops those no longer
    /// assigned.
    pub fn read(&mut self, image: &MetadataImage, rng: &mut Rng) {
        let Some(process) = &mut self.process else { return };
        process.view = image.clone();
        let view = &process.view;
        process.pending.retain(|key, PendingProposal { change, .. }| {
            view.partition(key.0, key.1).is_some_and(|known| {
                known.leader_epoch == change.leader_epoch
                    && known.partition_epoch == change.partition_epoch
            })
        });
        if self.current().is_none() {
            return;
        }
        let id = self.id;
        let is_mine = |key: &PartitionKey| {
            image.partition(key.0, key.1).is_some_and(|known| known.replicas.contains(&id))
        };
        self.logs.retain(|key, _| is_mine(key));
        let good: Vec<Uuid> =
            self.directories.iter().filter(|it| !self.failed.contains(it)).copied().collect();
        for topic in image.topics() {
            for (index, partition) in topic.partitions() {
                let key = (topic.id(), index);
                let place = partition.directory_of(id);
                // A log that is, or may have been, in a failed directory is not recreated elsewhere
                // for now.
                let is_lost = place.is_some_and(|place| {
                    let is_unknown = place == Uuid::UNASSIGNED_DIRECTORY;
                    self.failed.contains(&place) || (is_unknown && !self.failed.is_empty())
                });
                if !is_mine(&key) || self.logs.contains_key(&key) || is_lost {
                    continue;
                }
                let known = place.filter(|place| good.contains(place));
                if let Some(directory) = known.or_else(|| rng.pick(&good).copied()) {
                    self.logs.insert(key, ReplicaLog { directory, records: Vec::new() });
                }
            }
        }
    }
}
