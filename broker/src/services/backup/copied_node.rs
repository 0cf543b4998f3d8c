//! Watches for other directories with this node's id, and lets a node on a copied one write to the
//! bucket once it has replaced its original.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::tier::controller_failure;
use milena_protocol::ids::LeaderEpoch;
use milena_runtime::jobs::{Job, JobError, Step};
use tokio::time::Instant;

use crate::broker::Broker;

/// An active controller that is a copy too reports its failure well within this time.
const WITNESS_TIME: Duration = Duration::from_secs(10);

/// Defends this node's token. A copy is accepted when an operator confirms it, or when it is a
/// member of a cluster whose active controller writes to the bucket, as after a move to another
/// disk.
pub(super) struct CopyWatch {
    broker: Arc<Broker>,
    witness: Option<(LeaderEpoch, Instant)>,
}

impl Job for CopyWatch {
    fn step(&mut self) -> Step<'_> {
        Box::pin(self.watch())
    }

    fn pause(&self) -> Option<Duration> {
        Some(self.broker.tiering.token_poll_pause())
    }
}

impl CopyWatch {
    pub(super) fn new(broker: &Arc<Broker>) -> Self {
        Self { broker: broker.clone(), witness: None }
    }

    async fn watch(&mut self) -> Result<(), JobError> {
        let (broker, tiering, witness) = (&self.broker, &self.broker.tiering, &mut self.witness);
        if tiering.is_barred() {
            let quorum = broker.controllers.local.quorum();
            let is_member = quorum.has_leader_contact
                && !quorum.is_leading
                && controller_failure(&broker.metadata.image()).is_none();
            let since = witness.filter(|(epoch, _)| *epoch == quorum.epoch);
            *witness = is_member.then(|| since.unwrap_or_else(|| (quorum.epoch, Instant::now())));
            let has_joined = witness.take_if(|(_, at)| at.elapsed() >= WITNESS_TIME).is_some();
            tiering.succeed_original(has_joined).await;
        } else {
            *witness = None;
        }
        tiering.watch_token().await;
        if tiering.is_barred() { Err(JobError::already_reported()) } else { Ok(()) }
    }
}
