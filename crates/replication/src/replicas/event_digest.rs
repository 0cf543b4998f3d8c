//! Logs an event that affects many partitions, such as a broker's death, as one line.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use milena_protocol::ids::NodeId;
use milena_runtime::telemetry::names::TruncatedList;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Events of the same kind within this window are logged together.
const MOMENT: Duration = Duration::from_millis(500);

/// An event that affects a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PartitionEvent {
    /// The ISR of this leader has changed.
    InSyncChanged {
        /// The brokers whose replicas are not in sync.
        missing: Vec<NodeId>,
    },
    /// This follower truncated records that its leader does not have.
    Truncated,
    /// The leader does not have the offset that this follower would fetch next, so the follower's
    /// log was reset.
    Reset,
    /// This broker is not a replica any more, and has deleted its log.
    Deleted,
    /// This broker does not coordinate the groups or transactions of a partition any more.
    CoordinatorEnded,
}

/// Events that are not logged yet, each with its partitions. Those of a partition are in order.
#[derive(Debug, Default)]
pub struct PartitionEventDigest {
    events: Mutex<Vec<(PartitionEvent, BTreeSet<String>)>>,
    noted: Notify,
}

impl PartitionEventDigest {
    pub fn note(&self, event: PartitionEvent, partition: &dyn fmt::Display) {
        debug!(%partition, %event, "a partition has changed");
        let (name, mut events) = (partition.to_string(), self.events.lock());
        let previous = events.iter().rposition(|(_, names)| names.contains(&name)).unwrap_or(0);
        match events.iter_mut().skip(previous).find(|(other, _)| *other == event) {
            Some((_, names)) => _ = names.insert(name),
            None => events.push((event, std::iter::once(name).collect())),
        }
        self.noted.notify_one();
    }

    /// Logs one line per kind of event, until the runtime shuts down.
    pub async fn notify(&self) {
        loop {
            self.noted.notified().await;
            tokio::time::sleep(MOMENT).await;
            for (event, partitions) in std::mem::take(&mut *self.events.lock()) {
                let (count, which) = (partitions.len(), TruncatedList(&partitions));
                info!(partitions = count, %which, "{event}");
            }
        }
    }
}

impl fmt::Display for PartitionEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InSyncChanged { missing } if missing.is_empty() => {
                f.write_str("all replicas are in sync")
            }
            Self::InSyncChanged { missing } => {
                let noun = if missing.len() == 1 { "broker" } else { "brokers" };
                write!(f, "out of sync: the replicas on {noun} {}", TruncatedList(missing))
            }
            Self::Truncated => f.write_str("truncated logs to match their leaders"),
            Self::Reset => f.write_str("reset logs to their leaders' log start offsets"),
            Self::Deleted => f.write_str("no longer a replica: the logs are deleted"),
            Self::CoordinatorEnded => f.write_str(
                "another broker now coordinates the groups and transactions of these partitions",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Seek;

    use milena_runtime::telemetry::logging::{LogFormat, subscriber};
    use tracing_subscriber::fmt::writer::BoxMakeWriter;

    use super::*;

    async fn log_of(digest: &PartitionEventDigest) -> String {
        let mut file = tempfile::tempfile().unwrap();
        let writer = BoxMakeWriter::new(file.try_clone().unwrap());
        let subscriber = subscriber(LogFormat::Text, "info", false, writer).unwrap();
        let _logging = tracing::subscriber::set_default(subscriber);
        assert!(tokio::time::timeout(MOMENT * 3, digest.notify()).await.is_err(), "it goes on");
        file.rewind().unwrap();
        std::io::read_to_string(file).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn the_events_of_a_partition_are_logged_in_order() {
        let digest = PartitionEventDigest::default();
        for missing in [vec![], vec![NodeId(2)], vec![]] {
            digest.note(PartitionEvent::InSyncChanged { missing }, &"orders-0");
        }
        let log = log_of(&digest).await;
        let is_behind: Vec<bool> = log.lines().map(|line| line.contains("out of sync")).collect();
        assert_eq!(is_behind, [false, true, false], "{log}");
    }

    /// The death of a broker with thousands of partitions must not flood the other brokers' logs.
    #[tokio::test(start_paused = true)]
    async fn what_happens_to_many_partitions_is_one_line() {
        let digest = PartitionEventDigest::default();
        for partition in 0..1000 {
            let event = PartitionEvent::InSyncChanged { missing: vec![NodeId(2)] };
            digest.note(event, &format!("orders-{partition:03}"));
        }
        digest.note(PartitionEvent::Deleted, &"orders-7");
        let said = log_of(&digest).await;
        let [in_sync, deleted] = said.lines().collect::<Vec<_>>()[..] else { panic!("{said}") };
        for part in ["replicas on broker 2", "partitions=1000", "which=orders-000, orders-001"] {
            assert!(in_sync.contains(part), "{part}: {said}");
        }
        assert!(deleted.contains("partitions=1 which=orders-7"), "{said}");
    }
}
