//! The bucket, with faults that end by themselves.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_nemesis::operator::StoreFault;
use milena_seeds::Rng;
use milena_tier::store::{Condition, Listing, MemoryStore, Store, StoreFuture, Version};
use milena_tier::{StoreError, StoreErrorKind, layout};
use parking_lot::Mutex;
use tokio::time::sleep;

/// The longest time that a healthy store takes before a request has its effect, and again after.
const HEALTHY_MILLIS: u64 = 8;

pub(super) fn elapsed() -> Duration {
    turmoil::sim_elapsed().unwrap_or_default()
}

#[derive(Debug)]
struct LateWrite {
    due_at: Duration,
    key: String,
    parts: Vec<Bytes>,
    condition: Condition,
}

#[derive(Debug, Default)]
struct Faults {
    rng: Rng,
    /// Each with its end.
    active: Vec<(StoreFault, Duration)>,
    late: Vec<LateWrite>,
}

#[derive(Debug)]
pub(super) struct Bucket {
    objects: MemoryStore,
    faults: Mutex<Faults>,
    verifies_checksums: bool,
}

impl Bucket {
    pub(super) fn new(rng: Rng, verifies_checksums: bool) -> Arc<Self> {
        let faults = Mutex::new(Faults { rng, ..Faults::default() });
        Arc::new(Self { objects: MemoryStore::default(), faults, verifies_checksums })
    }

    pub(super) fn inject(&self, fault: StoreFault, duration: Duration) {
        self.faults.lock().active.push((fault, elapsed() + duration));
    }

    pub(super) fn heal(&self) {
        self.faults.lock().active.clear();
    }

    /// Connects a node, which sees an empty directory instead until `mounted_at`.
    pub(super) fn for_node(
        self: &Arc<Self>,
        mounted_at: Duration,
        has_own_tokens: bool,
    ) -> Arc<dyn Store> {
        let (bucket, mount_point) = (Arc::clone(self), MemoryStore::default());
        Arc::new(StoreClient { bucket, has_faults: true, mount_point, mounted_at, has_own_tokens })
    }

    /// Connects a command, whose requests never fail.
    pub(super) fn for_command(self: &Arc<Self>) -> Arc<dyn Store> {
        let (bucket, mount_point) = (Arc::clone(self), MemoryStore::default());
        Arc::new(StoreClient {
            bucket,
            has_faults: false,
            mount_point,
            mounted_at: Duration::ZERO,
            has_own_tokens: false,
        })
    }

    /// A checksum of all keys and objects.
    pub(super) fn checksum(&self) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        for (key, content) in self.objects.objects() {
            hasher.update(key.as_bytes());
            // Objects end in their own checksums, which cancel out in a CRC of the same kind.
            content.iter().rev().for_each(|byte| hasher.update(&[*byte]));
        }
        hasher.finalize()
    }

    fn draw(&self, bound: u64) -> u64 {
        self.faults.lock().rng.below(bound)
    }

    async fn apply_late_writes(&self) {
        let is_due = |write: &mut LateWrite| write.due_at <= elapsed();
        let due: Vec<LateWrite> = self.faults.lock().late.extract_if(.., is_due).collect();
        for LateWrite { key, parts, condition, .. } in due {
            // The caller has dropped the request.
            let _ = self.objects.put(&key, parts, condition).await;
        }
    }
}

#[derive(Debug)]
struct StoreClient {
    bucket: Arc<Bucket>,
    has_faults: bool,
    mount_point: MemoryStore,
    mounted_at: Duration,
    has_own_tokens: bool,
}

impl StoreClient {
    fn faults(&self) -> Vec<StoreFault> {
        let mut faults = self.bucket.faults.lock();
        faults.active.retain(|(_, end)| elapsed() < *end);
        faults.active.iter().map(|(fault, _)| *fault).filter(|_| self.has_faults).collect()
    }

    fn reaches_bucket(&self, key: &str) -> bool {
        elapsed() >= self.mounted_at && !(self.has_own_tokens && key.starts_with(layout::TOKENS))
    }

    fn target(&self, key: &str) -> &MemoryStore {
        if self.reaches_bucket(key) { &self.bucket.objects } else { &self.mount_point }
    }

    /// Waits for half of a request's time.
    async fn travel(&self) {
        let slow = |fault| if let StoreFault::Slow(millis) = fault { millis / 2 } else { 0 };
        let longest = self.faults().into_iter().map(slow).fold(HEALTHY_MILLIS, u64::max);
        sleep(Duration::from_millis(self.bucket.draw(longest))).await;
        self.bucket.apply_late_writes().await;
    }

    /// Brings a request to the store, or fails it.
    async fn send(&self, key: &str) -> Result<(), StoreError> {
        self.travel().await;
        let fails = |fault| match fault {
            StoreFault::Outage { per_mille, is_total } => {
                (is_total || key.starts_with(layout::TOPICS)) && self.bucket.draw(1000) < per_mille
            }
            _ => false,
        };
        match self.faults().into_iter().any(fails) {
            true => Err(failure(StoreErrorKind::Unavailable, key, "the store is unavailable")),
            false => Ok(()),
        }
    }

    async fn respond<T>(&self, result: Result<T, StoreError>) -> Result<T, StoreError> {
        self.travel().await;
        result
    }

    async fn write(
        &self,
        key: &str,
        parts: Vec<Bytes>,
        condition: Condition,
    ) -> Result<Version, StoreError> {
        if let Err(error) = self.send(key).await {
            if self.reaches_bucket(key) && self.bucket.draw(2) == 0 {
                let delay = Duration::from_millis(self.bucket.draw(2) * self.bucket.draw(3_000));
                let (due_at, key) = (elapsed() + delay, key.to_owned());
                self.bucket.faults.lock().late.push(LateWrite { due_at, key, parts, condition });
            }
            return Err(error);
        }
        let has_records = key.rsplit('/').next().and_then(layout::parse_object_name).is_some();
        let is_corrupted = has_records
            && self.faults().contains(&StoreFault::CorruptPuts)
            && self.bucket.draw(4) > 0;
        if !is_corrupted {
            return self.target(key).put(key, parts, condition).await;
        }
        let mut content = parts.concat();
        let position = self.bucket.draw(content.len() as u64) as usize;
        content[position] ^= 1;
        // It stays in the store, as with one that is read back instead of sent a checksum.
        let version = self.target(key).put(key, vec![content.into()], condition).await?;
        match self.bucket.verifies_checksums {
            true => Err(failure(StoreErrorKind::Unavailable, key, "the checksum differs")),
            false => Ok(version),
        }
    }
}

fn failure(kind: StoreErrorKind, key: &str, reason: &str) -> StoreError {
    StoreError { kind, key: key.to_owned(), reason: reason.to_owned() }
}

impl Store for StoreClient {
    fn get<'a>(&'a self, key: &'a str) -> StoreFuture<'a, (Bytes, Version)> {
        Box::pin(async move {
            self.send(key).await?;
            self.respond(self.target(key).get(key).await).await
        })
    }

    fn get_range<'a>(&'a self, key: &'a str, range: Range<u64>) -> StoreFuture<'a, Bytes> {
        Box::pin(async move {
            self.send(key).await?;
            self.respond(self.target(key).get_range(key, range).await).await
        })
    }

    fn put<'a>(
        &'a self,
        key: &'a str,
        parts: Vec<Bytes>,
        condition: Condition,
    ) -> StoreFuture<'a, Version> {
        Box::pin(async move { self.respond(self.write(key, parts, condition).await).await })
    }

    fn delete<'a>(&'a self, keys: &'a [String]) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            let first = keys.first().map_or("", String::as_str);
            self.send(first).await?;
            if self.faults().contains(&StoreFault::RejectedDeletes) {
                return Err(failure(StoreErrorKind::Denied, first, "deletions are denied"));
            }
            self.respond(self.target(first).delete(keys).await).await
        })
    }

    fn list<'a>(&'a self, folder: &'a str) -> StoreFuture<'a, Listing> {
        Box::pin(async move {
            self.send(folder).await?;
            self.respond(self.target(folder).list(folder).await).await
        })
    }
}
