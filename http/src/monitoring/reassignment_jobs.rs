//! Partition reassignments started from the console. This node drives them until they finish. If it
//! stops first, the moves in progress continue and their throttle stays in place; the reassignments
//! page shows both.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use milena_admin::reassignment::{
    ClusterSnapshot, MigrationError, MigrationObserver, PlacementGoal, PlannedMove, RATE_KEYS,
    REPLICA_LIST_KEYS, ReplicaMigration, ReplicationThrottle, remove_limits, set_rates,
};
use milena_broker::access::{AclOperation, AclResource};
use milena_broker::api::{Broker, PeerPurpose};
use milena_broker::os::LogSuppressor;
use milena_client::ClientError;
use milena_client::admin::{Admin, Resource};
use milena_client::error::Refused;
use milena_cluster::metadata::image::{ConfigResource, MetadataImage};
use milena_protocol::api::ApiKey;
use milena_protocol::collect::CollectBTree;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_protocol::partition::TopicPartition;
use parking_lot::Mutex;

use crate::context::request_context::HttpRequestContext;

/// The number of reassignments kept, each with its previous replicas.
const MAX_KEPT: usize = 10;
/// The number of warnings kept per reassignment.
const MAX_WARNINGS: usize = 10;
/// How often to check whether the throttle is still needed.
const LIMIT_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The reassignments started from this node's console.
#[derive(Debug, Default)]
pub struct Migrations {
    all: Mutex<VecDeque<Arc<Migration>>>,
    numbers: AtomicU64,
    /// The throttle set from the console. It is removed when no reassignment is in progress.
    limit: tokio::sync::Mutex<Option<ConsoleThrottle>>,
}

/// A replication throttle, which is extended and removed as the user who set it.
struct ConsoleThrottle {
    throttle: ReplicationThrottle,
    owner: HttpRequestContext,
    admin: Admin,
}

impl fmt::Debug for ConsoleThrottle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.throttle.fmt(f)
    }
}

impl ConsoleThrottle {
    /// Throttles more partitions.
    async fn extend(
        &mut self,
        steps: &[PlannedMove],
        seen: &ClusterSnapshot,
    ) -> Result<(), ClientError> {
        // A throttle that has recorded a denied topic could never be removed from it.
        for step in steps {
            let permission = (AclOperation::AlterConfigs, AclResource::Topic(&step.id.topic));
            self.owner.check(ApiKey::IncrementalAlterConfigs, permission).map_err(|failure| {
                let message = Some(failure.into_body().message);
                Refused { code: ErrorCode::TOPIC_AUTHORIZATION_FAILED, message }.of("the throttle")
            })?;
        }
        self.throttle.apply(&self.admin, steps, seen).await
    }
}

/// A reassignment started from the console.
#[derive(Debug)]
pub struct Migration {
    /// The number that identifies it in forms.
    pub number: u64,
    /// A description for display.
    pub title: String,
    /// The node that it drains, if any.
    pub drained: Option<NodeId>,
    /// Whether it undoes another reassignment.
    pub is_way_back: bool,
    pub began_at: Instant,
    is_stopped: AtomicBool,
    /// Partitions that must stay where they are.
    given_up: Mutex<BTreeSet<TopicPartition>>,
    progress: Mutex<MigrationProgress>,
}

/// The progress of a reassignment.
#[derive(Clone, Debug, Default)]
pub struct MigrationProgress {
    /// The latest status message.
    pub line: String,
    /// Warnings for the operator.
    pub warnings: Vec<String>,
    /// The previous replicas of each partition that it moves.
    before: Arc<BTreeMap<TopicPartition, Vec<NodeId>>>,
    /// The number of partitions moved, or the reason why it ended early; `None` while it runs.
    pub outcome: Option<Result<usize, String>>,
}

impl MigrationProgress {
    /// Returns the number of partitions that have started to move.
    pub fn begun(&self) -> usize {
        self.before.len()
    }
}

impl Migration {
    /// Returns a snapshot of the progress.
    pub fn progress(&self) -> MigrationProgress {
        self.progress.lock().clone()
    }

    fn is_running(&self) -> bool {
        self.progress.lock().outcome.is_none()
    }
}

/// A reassignment to start.
#[derive(Debug)]
pub struct NewMigration {
    /// A description for display.
    pub title: String,
    /// The node that it drains, if any.
    pub drained: Option<NodeId>,
    /// The desired replica placement.
    pub wanted: ReplicaMigration,
    /// Whether it undoes another reassignment.
    pub is_way_back: bool,
    /// The new throttle for all reassignments, in bytes per second.
    pub limit: Option<i64>,
}

/// An observer that records a reassignment's progress for the console.
struct PageObserver {
    migrations: Arc<Migrations>,
    migration: Arc<Migration>,
}

impl MigrationObserver for PageObserver {
    fn notify(&mut self, line: &str) {
        line.clone_into(&mut self.migration.progress.lock().line);
    }

    fn warn(&mut self, line: &str) {
        let mut progress = self.migration.progress.lock();
        if progress.warnings.len() < MAX_WARNINGS && !progress.warnings.iter().any(|it| it == line)
        {
            progress.warnings.push(line.to_owned());
        }
    }

    async fn begins(
        &mut self,
        _admin: &Admin,
        seen: &ClusterSnapshot,
        steps: &[PlannedMove],
    ) -> Result<(), ClientError> {
        {
            let mut progress = self.migration.progress.lock();
            let before = Arc::make_mut(&mut progress.before);
            for step in steps {
                before.entry(step.id.clone()).or_insert_with(|| step.before.clone());
            }
        }
        match &mut *self.migrations.limit.lock().await {
            Some(limit) => limit.extend(steps, seen).await,
            None => Ok(()),
        }
    }

    fn gives_up(&self, place: &TopicPartition) -> bool {
        self.migration.given_up.lock().contains(place)
    }

    fn is_stopped(&self) -> bool {
        self.migration.is_stopped.load(Ordering::Relaxed)
    }
}

/// An admin client that makes its changes as the caller.
async fn administer(caller: &HttpRequestContext) -> Result<Admin, ClientError> {
    caller.client(PeerPurpose::HttpAdministration).await.map(Admin::new)
}

impl Migrations {
    /// Returns all kept reassignments, newest first.
    pub fn all(&self) -> Vec<Arc<Migration>> {
        self.all.lock().iter().cloned().collect()
    }

    fn is_any_running(&self) -> bool {
        self.all.lock().iter().any(|one| one.is_running())
    }

    /// Starts a migration. It runs as the caller, and fails if the caller loses a permission.
    ///
    /// # Errors
    /// If as many run as are remembered.
    pub fn start(
        self: &Arc<Self>,
        caller: &HttpRequestContext,
        new: NewMigration,
    ) -> Result<(), String> {
        let NewMigration { title, drained, wanted, is_way_back, limit } = new;
        let migration = Arc::new(Migration {
            number: self.numbers.fetch_add(1, Ordering::Relaxed),
            title,
            drained,
            is_way_back,
            began_at: Instant::now(),
            is_stopped: AtomicBool::new(false),
            given_up: Mutex::default(),
            progress: Mutex::default(),
        });
        {
            let mut all = self.all.lock();
            if all.len() == MAX_KEPT {
                let ended = all.iter().rposition(|one| !one.is_running());
                let message =
                    || format!("{MAX_KEPT} reassignments are running: wait for one to finish");
                all.remove(ended.ok_or_else(message)?);
            }
            all.push_front(migration.clone());
        }
        let (caller, migrations) = (caller.clone(), self.clone());
        tokio::spawn(async move {
            let limited = match limit {
                Some(rate) => migrations.set_limit(&caller, rate).await,
                None => Ok(()),
            };
            let mut observer = PageObserver { migrations, migration: migration.clone() };
            let ended = match (limited, administer(&caller).await) {
                (Ok(()), Ok(admin)) => wanted.run(&admin, None, &mut observer).await,
                (Err(error), _) | (_, Err(error)) => Err(MigrationError::Client(error)),
            };
            if let Err(error) = &ended {
                tracing::warn!(migration = migration.title, %error, "a reassignment ended early");
            }
            migration.progress.lock().outcome = Some(ended.map_err(|error| error.to_string()));
        });
        Ok(())
    }

    /// Stops a migration, and cancels its moves in progress. Returns its title, if it was running.
    pub fn stop(&self, number: u64) -> Option<String> {
        let found = self.all().into_iter().find(|one| one.number == number && one.is_running())?;
        found.is_stopped.store(true, Ordering::Relaxed);
        Some(found.title.clone())
    }

    /// Makes all reassignments leave a partition where it is.
    pub fn give_up(&self, place: &TopicPartition) {
        for one in self.all() {
            one.given_up.lock().insert(place.clone());
        }
    }

    /// Stops all reassignments.
    pub fn stop_all(&self) {
        self.all().iter().for_each(|one| one.is_stopped.store(true, Ordering::Relaxed));
    }

    /// Returns a reassignment that undoes another one, which is removed from the list. Returns
    /// `None` if that one is unknown or still running.
    pub fn way_back(&self, number: u64) -> Option<NewMigration> {
        let mut all = self.all.lock();
        let at = all.iter().position(|one| one.number == number && !one.is_running())?;
        let ended = all.remove(at)?;
        let before = BTreeMap::clone(&ended.progress.lock().before);
        let goal = PlacementGoal::Replicas(before);
        Some(NewMigration {
            title: format!("Undo: {}", ended.title),
            drained: ended.drained,
            wanted: ReplicaMigration { goal, may_shrink: false },
            is_way_back: true,
            limit: None,
        })
    }

    /// Throttles the bytes per second that each broker sends and receives for reassignments. A
    /// throttle that someone else set is updated and left for them to remove; one that this node
    /// set is removed when the reassignments finish.
    ///
    /// # Errors
    /// When a broker does not respond or rejects the request.
    pub async fn set_limit(
        self: &Arc<Self>,
        caller: &HttpRequestContext,
        rate: i64,
    ) -> Result<(), ClientError> {
        let (admin, broker) = (administer(caller).await?, &caller.broker);
        let mut limit = self.limit.lock().await;
        if let Some(limit) = &mut *limit {
            return limit.throttle.change_rate(&admin, rate).await;
        }
        let image = broker.metadata.image_owned();
        if !limits(&image).is_empty() {
            for node in image.brokers().filter(|node| !node.fenced) {
                set_rates(&admin, node.id, rate).await?;
            }
            return Ok(());
        }
        let seen = ClusterSnapshot::of(&image);
        let throttle = ReplicationThrottle::new(rate);
        let mut new = ConsoleThrottle { throttle, owner: caller.clone(), admin };
        if let Err(error) = new.extend(&seen.ongoing_moves(), &seen).await {
            // What was set before the failure would stay.
            let _ = new.throttle.restore(&new.admin).await;
            return Err(error);
        }
        *limit = Some(new);
        tokio::spawn(self.clone().end_limit(broker.clone()));
        Ok(())
    }

    /// Removes the throttle once no reassignment is in progress.
    async fn end_limit(self: Arc<Self>, broker: Arc<Broker>) {
        let mut failures = LogSuppressor::default();
        loop {
            tokio::time::sleep(LIMIT_CHECK_INTERVAL).await;
            let mut limit = self.limit.lock().await;
            let Some(set) = &*limit else { return };
            if self.is_any_running() || is_any_moving(&broker.metadata.image()) {
                continue;
            }
            let restored = set.throttle.restore(&set.admin).await;
            match restored {
                Ok(()) => {
                    *limit = None;
                    return;
                }
                Err(error) if failures.is_news() => {
                    tracing::warn!(%error, "cannot remove the reassignment throttle yet");
                }
                Err(_) => {}
            }
        }
    }

    /// Removes the limit, whoever has set it.
    ///
    /// # Errors
    /// When a broker does not answer, or refuses.
    pub async fn remove_limit(&self, caller: &HttpRequestContext) -> Result<(), ClientError> {
        let (admin, broker) = (administer(caller).await?, &caller.broker);
        let mut limit = self.limit.lock().await;
        if let Some(set) = &*limit {
            set.throttle.restore(&admin).await?;
            *limit = None;
            return Ok(());
        }
        let image = broker.metadata.image_owned();
        for node in limits(&image).into_keys() {
            remove_limits(&admin, &Resource::Broker(node)).await?;
        }
        let has_list = |name: &str| {
            let entry = |key| image.config_entry(ConfigResource::TOPIC, name, key);
            REPLICA_LIST_KEYS.into_iter().any(|key| entry(key).is_some())
        };
        for topic in image.topics().filter(|topic| has_list(topic.name())) {
            remove_limits(&admin, &Resource::Topic(topic.name().to_string())).await?;
        }
        Ok(())
    }
}

/// Returns each broker's throttle in bytes per second: the lower of its send and receive rates.
pub fn limits(image: &MetadataImage) -> BTreeMap<NodeId, i64> {
    let limit = |node: NodeId| {
        let resource = ConfigResource::broker(node.to_string().into());
        let overrides = image.config(&resource)?;
        let rates = RATE_KEYS.iter().filter_map(|key| overrides.get(*key)?.parse::<i64>().ok());
        rates.min()
    };
    image.brokers().filter_map(|broker| Some((broker.id, limit(broker.id)?))).collect_btree()
}

/// Returns whether any partition is being reassigned.
fn is_any_moving(image: &MetadataImage) -> bool {
    let mut partitions = image.topics().flat_map(|topic| topic.partitions());
    partitions.any(|(_, one)| one.is_reassigning())
}
