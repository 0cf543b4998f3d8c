//! The state of one of a node's directories, as the node reports it.

use milena_protocol::api::describe_log_dirs::DescribeLogDirsResult;
use milena_protocol::error_code::ErrorCode;
use milena_storage::SpaceState;
use milena_storage::disk::DiskSpace;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A data directory of a broker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct DirectoryReport {
    /// The path on the broker.
    pub path: String,
    /// Whether the directory has failed.
    pub is_offline: bool,
    /// Whether the directory is cordoned, so that it receives no new replicas.
    pub is_cordoned: bool,
    /// The size of its volume; null if unknown.
    pub total_bytes: Option<u64>,
    /// The free space on its volume; null if unknown.
    pub free_bytes: Option<u64>,
    /// `fine`, `low` or `full`; null if the broker does not report it.
    pub space_state: Option<String>,
    /// What is running out; null unless it is low or full.
    pub shortage: Option<String>,
    /// The time until it is full at the current rate; null unless it is filling.
    pub seconds_until_full: Option<u64>,
    /// The number of replicas that are moving here from another directory of the broker.
    pub incoming_replicas: usize,
    /// The bytes of those replicas that have been copied.
    pub incoming_copied_bytes: u64,
    /// The bytes of those replicas that remain to be copied.
    pub incoming_remaining_bytes: u64,
    /// The number of replicas, from other brokers or directories, that wait for space here.
    pub paused_copies: usize,
}

impl DirectoryReport {
    /// Whether the volume is so full that the broker rejects writes.
    pub fn is_full(&self) -> bool {
        if self.space_state.is_some() {
            return self.is_in(SpaceState::Full);
        }
        let space = self.total_bytes.zip(self.free_bytes).filter(|_| !self.is_offline);
        space.is_some_and(|(total_bytes, usable_bytes)| {
            DiskSpace { total_bytes, usable_bytes, withheld_bytes: 0 }.is_full()
        })
    }

    /// Whether the volume is running out of space, but is not full yet.
    pub fn is_low(&self) -> bool {
        self.is_in(SpaceState::Low)
    }

    fn is_in(&self, state: SpaceState) -> bool {
        !self.is_offline && self.space_state.as_deref() == Some(state.name())
    }
}

impl From<&DescribeLogDirsResult> for DirectoryReport {
    fn from(directory: &DescribeLogDirsResult) -> Self {
        Self {
            path: directory.log_dir.to_string(),
            is_offline: directory.error_code == ErrorCode::KAFKA_STORAGE_ERROR,
            is_cordoned: directory.is_cordoned,
            total_bytes: u64::try_from(directory.total_bytes).ok(),
            free_bytes: u64::try_from(directory.usable_bytes).ok(),
            ..Self::default()
        }
    }
}
