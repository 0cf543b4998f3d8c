//! The tagged fields of BrokerHeartbeat (63) about degraded directories.

use std::time::Duration;

use milena_protocol::api::broker_heartbeat::{
    BrokerHeartbeatResponse, HeartbeatDegradedDirectory, HeartbeatDiskHold,
};

use crate::liveness::{DegradedDirectory, DiskCondition, DiskHold};

impl DegradedDirectory {
    pub(super) fn from_wire(directory: &HeartbeatDegradedDirectory) -> Self {
        Self {
            id: directory.directory_id,
            path: directory.path.detach(),
            condition: match directory.condition {
                0 => DiskCondition::Recovering,
                2 => DiskCondition::Hung,
                3 => DiskCondition::BlocksMetadata,
                _ => DiskCondition::Slow,
            },
            latency: Duration::from_millis(u64::try_from(directory.latency_ms).unwrap_or(0)),
        }
    }

    pub(super) fn to_wire(&self) -> HeartbeatDegradedDirectory {
        HeartbeatDegradedDirectory {
            directory_id: self.id,
            path: self.path.clone(),
            condition: self.condition as i8,
            latency_ms: i32::try_from(self.latency.as_millis()).unwrap_or(i32::MAX),
        }
    }
}

impl DiskHold {
    /// Decodes the hold. Apache Kafka never reports one.
    pub fn in_response(response: &BrokerHeartbeatResponse) -> Option<Self> {
        response.disk_holds.first().map(|hold| Self {
            broker: hold.broker_id,
            directories: hold.directories.iter().map(DegradedDirectory::from_wire).collect(),
            demotion_offset: hold.demotion_offset,
            is_leading: hold.is_leading,
        })
    }

    pub(super) fn to_wire(&self) -> HeartbeatDiskHold {
        HeartbeatDiskHold {
            broker_id: self.broker,
            directories: self.directories.iter().map(DegradedDirectory::to_wire).collect(),
            demotion_offset: self.demotion_offset,
            is_leading: self.is_leading,
        }
    }
}
