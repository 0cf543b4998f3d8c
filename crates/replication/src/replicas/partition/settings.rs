//! The settings of a replica that requests read without the partition's lock.

use std::sync::atomic::{AtomicBool, Ordering};

use milena_cluster::mirror::role::{MirrorRole, WriteAccess};
use milena_storage::LogConfig;

use super::super::replica_state::ReplicaState;

/// Flags that derive from the locked state. Each change takes that state, so only the lock's holder
/// can make one.
#[derive(Default)]
pub(super) struct PublishedSettings {
    is_durable: AtomicBool,
    validates_schemas: AtomicBool,
    is_compacted: AtomicBool,
    is_mirror: AtomicBool,
}

impl PublishedSettings {
    /// The settings of a replica that has no role yet.
    pub(super) fn new(state: &ReplicaState) -> Self {
        let settings = Self::default();
        settings.publish_config(&state.log.config());
        settings.publish_durability(state);
        settings
    }

    /// Whether the topic has `flush.messages=1`, or this replica replaces another.
    #[inline]
    pub(super) fn is_durable(&self) -> bool {
        self.is_durable.load(Ordering::Acquire)
    }

    /// Spares the producers of other topics a look at the log's configuration.
    #[inline]
    pub(super) fn validates_schemas(&self) -> bool {
        self.validates_schemas.load(Ordering::Acquire)
    }

    /// Whether `cleanup.policy` includes `compact`.
    #[inline]
    pub(super) fn is_compacted(&self) -> bool {
        self.is_compacted.load(Ordering::Acquire)
    }

    /// Whether the records come from another cluster.
    #[inline]
    pub(super) fn is_mirror(&self) -> bool {
        self.is_mirror.load(Ordering::Acquire)
    }

    /// Configures the log. [`Self::publish_durability`] must follow.
    pub(super) fn set_config(&self, state: &mut ReplicaState, config: LogConfig) {
        self.publish_config(&config);
        state.log.set_config(config);
    }

    fn publish_config(&self, config: &LogConfig) {
        self.validates_schemas.store(config.schema_validation.is_some(), Ordering::Release);
        self.is_compacted.store(config.cleanup.compact, Ordering::Release);
    }

    /// Returns whether the replica has just stopped being durable.
    pub(super) fn publish_durability(&self, state: &ReplicaState) -> bool {
        let is_durable = state.log.config().flush_messages == 1 || state.replacement_from.is_some();
        self.is_durable.swap(is_durable, Ordering::AcqRel) && !is_durable
    }

    pub(super) fn set_mirror_role(&self, state: &mut ReplicaState, role: MirrorRole) {
        let was_mirror = state.mirror.access == WriteAccess::Mirror;
        assert_eq!(self.is_mirror(), was_mirror, "a mirror's role has changed unpublished");
        state.mirror = role;
        self.is_mirror.store(role.access == WriteAccess::Mirror, Ordering::Release);
    }
}
