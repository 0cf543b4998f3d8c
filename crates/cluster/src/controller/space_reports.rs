//! Which log directories are short of space, according to the brokers' heartbeats.
//!
//! This is not in the log: a controller that becomes active gets a heartbeat from every broker at
//! once. A broker that reports nothing, as Apache Kafka and earlier releases do, has space.

use std::sync::Arc;

use milena_base::collections::OrdMap;
use milena_protocol::ids::{BrokerEpoch, NodeId, Uuid};

use crate::metadata::image::BrokerImage;

/// The directories of one broker that are short of space.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShortDirectories {
    pub low: Vec<Uuid>,
    pub full: Vec<Uuid>,
}

/// The last report of each broker that is short of space. It is cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SpaceReports(Arc<OrdMap<NodeId, (BrokerEpoch, ShortDirectories)>>);

impl SpaceReports {
    pub(super) fn record(&mut self, id: NodeId, epoch: BrokerEpoch, short: &ShortDirectories) {
        let reports = Arc::make_mut(&mut self.0);
        if *short == ShortDirectories::default() {
            reports.remove(&id);
        } else {
            reports.insert(id, (epoch, short.clone()));
        }
    }

    fn of(&self, broker: &BrokerImage) -> Option<&ShortDirectories> {
        self.0.get(&broker.id).filter(|(epoch, _)| *epoch == broker.epoch).map(|(_, short)| short)
    }

    pub(super) fn has_full_directory(&self, broker: &BrokerImage) -> bool {
        self.of(broker).is_some_and(|short| !short.full.is_empty())
    }

    /// Whether a directory is full. One that is not assigned yet is full if all are.
    pub(super) fn is_full(&self, broker: &BrokerImage, directory: Uuid) -> bool {
        self.of(broker).is_some_and(|ShortDirectories { full, .. }| {
            full.contains(&directory)
                || !full.is_empty() && broker.log_dirs.iter().all(|it| full.contains(it))
        })
    }

    /// Whether all directories that could get a new replica are low or full.
    pub(super) fn is_short(&self, broker: &BrokerImage) -> bool {
        self.of(broker).is_some_and(|ShortDirectories { low, full }| {
            broker.open_directories().all(|it| low.contains(&it) || full.contains(&it))
        })
    }
}
