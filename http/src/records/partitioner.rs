//! Chooses the partition of a record that does not specify one: by the hash of the key, as in the
//! Java client, or round-robin for records without a key.

use milena_client::producer::partition_of_key;

#[derive(Debug)]
pub struct Partitioner {
    count: u32,
    next: u32,
}

impl Partitioner {
    /// Chooses among `count` partitions. The first record without a key goes to partition `start`,
    /// modulo `count`.
    pub fn new(count: usize, start: i64) -> Self {
        let count = u32::try_from(count).unwrap_or(u32::MAX).max(1);
        let next = start.rem_euclid(i64::from(count)) as u32;
        Self { count, next }
    }

    pub fn count(&self) -> u32 {
        self.count
    }

    pub fn choose(&mut self, key: Option<&[u8]>) -> i32 {
        if let Some(key) = key {
            return partition_of_key(key, self.count as usize).0;
        }
        let chosen = self.next;
        self.next = (chosen + 1) % self.count;
        // A topic has fewer than 2³¹ partitions.
        chosen as i32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_hash_as_in_java() {
        let mut partitioner = Partitioner::new(1000, 0);
        for (key, partition) in [("", 681), ("test", 879), ("группа", 907), ("a", 524)] {
            assert_eq!(partitioner.choose(Some(key.as_bytes())), partition, "{key}");
        }
    }

    #[test]
    fn records_without_a_key_go_round() {
        let mut partitioner = Partitioner::new(3, 1_000_000_000_001);
        let chosen: Vec<i32> = (0..4).map(|_| partitioner.choose(None)).collect();
        assert_eq!(chosen, [2, 0, 1, 2]);
    }
}
