//! Measures how fast the new replicas of reassigned partitions catch up.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use milena_protocol::partition::TopicPartition;
use parking_lot::Mutex;

/// The minimum interval over which a speed is measured.
const WINDOW: Duration = Duration::from_secs(15);

/// Earlier samples of the bytes that each partition's new replicas still lacked.
#[derive(Debug, Default)]
pub struct MoveSpeeds(Mutex<BTreeMap<TopicPartition, SpeedSamples>>);

/// Two earlier samples, each with its time and the bytes remaining.
#[derive(Clone, Copy, Debug)]
struct SpeedSamples {
    older: (Instant, i64),
    newer: (Instant, i64),
}

impl MoveSpeeds {
    /// Records the bytes remaining now, and returns the copy speed of each partition. Partitions
    /// that are no longer being reassigned are dropped.
    pub fn update(
        &self,
        missing: &BTreeMap<TopicPartition, i64>,
        now: Instant,
    ) -> BTreeMap<TopicPartition, f64> {
        let mut known = self.0.lock();
        known.retain(|partition, _| missing.contains_key(partition));
        let mut speeds = BTreeMap::new();
        for (partition, bytes) in missing {
            let sample = (now, *bytes);
            let Some(samples) = known.get_mut(partition) else {
                known.insert(partition.clone(), SpeedSamples { older: sample, newer: sample });
                continue;
            };
            let elapsed = (now - samples.older.0).as_secs_f64();
            if elapsed >= 1.0 {
                let speed = (samples.older.1 - bytes).max(0) as f64 / elapsed;
                speeds.insert(partition.clone(), speed);
            }
            if now - samples.newer.0 >= WINDOW {
                *samples = SpeedSamples { older: samples.newer, newer: sample };
            }
        }
        speeds
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::PartitionIndex;

    use super::*;

    /// When a reassignment slows down, the estimate must reflect that.
    #[test]
    fn a_speed_is_that_of_the_last_seconds() {
        let speeds = MoveSpeeds::default();
        let place = TopicPartition::new("t", PartitionIndex(0));
        let start = Instant::now();
        let look = |second: u64, missing: i64| {
            let missing = BTreeMap::from([(place.clone(), missing)]);
            speeds.update(&missing, start + Duration::from_secs(second)).get(&place).copied()
        };
        assert_eq!(look(0, 10_000), None);
        assert_eq!(look(10, 9_000), Some(100.0));
        for second in 2..=10 {
            look(second * 10, 9_000 - 10 * second as i64);
        }
        assert_eq!(look(110, 8_890), Some(1.0));
    }
}
