//! Dates the versions of the offsets, and lets the active controller thin them out.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::backup::{Horizon, PeerClock, ReadingTime, VersionRetention, thinning_pause};
use milena_cluster::configs::{TopicTiering, undo_ms, undo_ms_with};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::tier::{BucketOwner, DeletedTopic, TopicRestore, controller_failure};
use milena_protocol::ids::{NodeId, Timestamp};
use milena_reports::health::ObservationsQuery;
use milena_reports::status::query_over;
use milena_runtime::jobs::{Failure, Job, Step};
use milena_tier::TierError;
use milena_tier::backup::{store_horizon, thin_versions};
use tokio::time::timeout;

use super::metadata::upload_interval;
use crate::broker::Broker;

/// Well within the time for which a flush waits.
const CLOCK_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the time of the offsets that this broker has just read.
pub(super) async fn reading_time(broker: &Broker, image: &MetadataImage) -> ReadingTime {
    let (own, mut queries, mut clocks) = (broker.clock.now(), Vec::new(), Vec::new());
    for peer in image.brokers().filter(|it| it.id != broker.node_id) {
        match peer.fenced {
            true => clocks.extend(
                broker.metadata.fenced_at(peer.id).map(|at| PeerClock::Silent(at.elapsed())),
            ),
            false => queries.push(timeout(CLOCK_TIMEOUT, read_clock(broker, peer.id))),
        }
    }
    let responses = join_all(queries).await.into_iter().map(|it| it.ok().flatten());
    clocks
        .extend(responses.map(|it| it.map_or(PeerClock::Silent(Duration::ZERO), PeerClock::Shows)));
    ReadingTime::after(own, clocks)
}

async fn read_clock(broker: &Broker, node: NodeId) -> Option<Timestamp> {
    let connection = broker.peers.questions.connection(node).await?;
    let observed = query_over(&connection, node, &ObservationsQuery).await.ok()??;
    Some(Timestamp(observed.wall_clock_ms))
}

/// Stores the horizon that the checkpoints allow now, and returns it if that succeeds.
pub(super) async fn advance_horizon(broker: &Broker) -> Option<Timestamp> {
    let owner = BucketOwner::of(&broker.metadata.image())?;
    let store = broker.tiering.probed_store().await.ok()?;
    let stored = store_horizon(&*store, owner, broker.metadata.clock().expiry_time()).await;
    stored.inspect_err(|error| debug!(%error, "cannot store the horizon")).ok()?
}

pub(super) struct VersionThinning {
    broker: Arc<Broker>,
    horizon: Horizon,
}

impl Job for VersionThinning {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move { Ok(self.thin().await.map_err(|error| Failure::new(&error))?) })
    }

    fn pause(&self) -> Option<Duration> {
        Some(thinning_pause(upload_interval(&self.broker)))
    }
}

impl VersionThinning {
    pub(super) fn new(broker: &Arc<Broker>) -> Self {
        Self { broker: broker.clone(), horizon: Horizon::default() }
    }

    async fn thin(&mut self) -> Result<(), TierError> {
        let (broker, image) = (&*self.broker, self.broker.metadata.image_owned());
        // A controller that cannot use the bucket has reported that already.
        let is_due = broker.controllers.local.is_active() && controller_failure(&image).is_none();
        let Some(owner) = BucketOwner::of(&image).filter(|_| is_due) else {
            self.horizon = Horizon::default();
            return Ok(());
        };
        let now = broker.metadata.clock().expiry_time();
        let retention = {
            let resolver = broker.resolver(&image);
            let deleted: Vec<_> = DeletedTopic::all(&image).filter(|it| !it.is_purging).collect();
            let of_live = TopicTiering::topics(&resolver).map(|it| undo_ms(&resolver, it.name()));
            let of_deleted = deleted.iter().map(|it| undo_ms_with(&resolver, &it.topic.overrides));
            let grace_ms = of_live.chain(of_deleted).max().unwrap_or(0);
            // An undo of an earlier trim needs the dropped jobs from before an undone deletion.
            let undone = TopicRestore::all(&image).filter(|it| !it.is_copy()).map(|it| it.as_of);
            let undone = undone.filter(|at| now.0.saturating_sub(at.0) <= grace_ms);
            let deletions = deleted.iter().map(|it| it.deleted_at.unwrap_or(now)).chain(undone);
            VersionRetention { now, grace_ms, deletions: deletions.collect() }
        };
        let store = broker.tiering.probed_store().await?;
        thin_versions(&*store, owner, &mut self.horizon, &retention).await
    }
}
