//! Finds records in the bucket by offset or timestamp. No byte is returned before its checksum has
//! been verified.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use milena_cluster::tier::{AbortedRange, Manifest, TierObject, TierPartition, apply_notes};
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::Batch;
use milena_protocol::record::batch::crc32c;
use tokio::sync::Semaphore;

use super::cache::{self, Cache, Load, Part, PartKey, Progress, Reservation};
use crate::error::TierError;
use crate::format::object::{self, BLOCK_BYTES, Block, ObjectIndex};
use crate::layout;
use crate::store::{Store, allocated_bytes};

/// The most blocks that are loaded ahead of one reader: 480 MB/s if a request takes 50 ms.
const MAX_WINDOW: usize = 24;
/// Each running request has a connection, whose buffers are outside the memory budget. These carry
/// 1.3 GB/s if a request takes 50 ms.
const MAX_REQUESTS: usize = 64;

/// Consecutive whole batches from the bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteSlice {
    /// At least one batch. They count against the memory budget until they are dropped.
    pub records: Bytes,
    /// The base offset of the first batch, which may be below the requested offset.
    pub first_offset: Offset,
    /// The offset after the last batch.
    pub end_offset: Offset,
    /// The aborted transactions that overlap the batches.
    pub aborted: Vec<AbortedRange>,
}

/// Reads all partitions of a store, with one cache and one memory budget. Clones share them.
///
/// Every method can be cancelled, and its requests then go on, so that a later call finds their
/// results. A call that needs no request completes without yielding.
#[derive(Clone, Debug)]
pub struct TierReader {
    store: Arc<dyn Store>,
    cache: Arc<Cache>,
    requests: Arc<Semaphore>,
}

#[derive(Clone, Copy)]
struct Source {
    partition: TierPartition,
    object: TierObject,
}

impl Source {
    fn key(&self) -> String {
        layout::object_key(self.partition, self.object.id)
    }

    fn part(&self, block: Option<usize>) -> PartKey {
        PartKey { partition: self.partition, object: self.object.id, block }
    }
}

impl TierReader {
    /// Creates a reader that holds at most `budget_bytes`, or two batches if those are larger.
    pub fn new(store: Arc<dyn Store>, budget_bytes: u64) -> Self {
        let requests = Arc::new(Semaphore::new(MAX_REQUESTS));
        Self { store, cache: Arc::new(Cache::new(budget_bytes)), requests }
    }

    /// The memory of cached blocks, running requests, and slices that have not been dropped.
    pub fn used_bytes(&self) -> u64 {
        self.cache.used_bytes()
    }

    /// Frees what was not read for half a minute. Call it periodically.
    pub fn drop_idle(&self) {
        self.cache.drop_idle();
    }

    /// Reads from the first batch that ends after `from`: that batch whatever its size, and those
    /// that follow it within `max_bytes` and the same block of 1 MiB. `None` if there is no such
    /// batch below the manifest's end.
    ///
    /// # Errors
    /// If a request fails, or an object is damaged or missing. It may be missing because the
    /// manifest is outdated.
    pub async fn read(
        &self,
        manifest: &Manifest,
        from: Offset,
        max_bytes: usize,
    ) -> Result<Option<RemoteSlice>, TierError> {
        self.offer(manifest, from, max_bytes, usize::MAX).await
    }

    /// Like [`Self::read`], for a caller that uses the slice only if it has at most
    /// `accepted_bytes`. A larger one still counts as unread, and so stays in memory for the next
    /// call even if other readers wait.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub async fn offer(
        &self,
        manifest: &Manifest,
        from: Offset,
        max_bytes: usize,
        accepted_bytes: usize,
    ) -> Result<Option<RemoteSlice>, TierError> {
        let objects = manifest.objects_from(from);
        for (position, object) in objects.iter().enumerate() {
            let source = Source { partition: manifest.partition, object: *object };
            let index = self.index(source).await?;
            let number = index.blocks.partition_point(|block| block.end_offset <= from);
            if number == index.blocks.len() {
                continue;
            }
            let block = self.block(source, number).await?;
            let found = select_batches(&block, from..object.end_offset, max_bytes);
            let Some((positions, offsets)) = found else { continue };
            if positions.len() <= accepted_bytes {
                let is_finished = positions.end == block.len();
                let progress = if is_finished { Progress::Finished } else { Progress::Started };
                let window = self.cache.touch(source.part(Some(number)), progress);
                if is_finished {
                    if let Some(previous) = number.checked_sub(1) {
                        self.cache.drop_if_quick(source.part(Some(previous)));
                    }
                    self.read_ahead(manifest.partition, &objects[position..], number + 1, window);
                }
            }
            return Ok(Some(RemoteSlice {
                records: block.slice(positions),
                first_offset: offsets.start,
                end_offset: offsets.end,
                aborted: aborted_among(manifest, &index, &offsets),
            }));
        }
        Ok(None)
    }

    /// Returns the aborted transactions that overlap an object of the manifest.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub async fn aborted(
        &self,
        manifest: &Manifest,
        object: &TierObject,
    ) -> Result<Vec<AbortedRange>, TierError> {
        let index = self.index(Source { partition: manifest.partition, object: *object }).await?;
        Ok(aborted_among(manifest, &index, &(object.base_offset..object.end_offset)))
    }

    /// Returns the first batch that ends after `from` and whose largest timestamp is at least
    /// `timestamp`. With the largest `max_timestamp` of the manifest's objects, that is the batch
    /// with the largest timestamp.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub async fn batch_for_timestamp(
        &self,
        manifest: &Manifest,
        from: Offset,
        timestamp: Timestamp,
    ) -> Result<Option<Bytes>, TierError> {
        for object in manifest.objects_from(from) {
            if object.max_timestamp < timestamp {
                continue;
            }
            let source = Source { partition: manifest.partition, object: *object };
            let index = self.index(source).await?;
            for (number, entry) in index.blocks.iter().enumerate() {
                if entry.end_offset <= from || entry.max_timestamp < timestamp {
                    continue;
                }
                let block = self.block(source, number).await?;
                self.cache.touch(source.part(Some(number)), Progress::Finished);
                let found = batches(&block).find(|(_, batch)| {
                    (from..object.end_offset).contains(&batch.last_offset())
                        && batch.max_timestamp() >= timestamp
                });
                if let Some((positions, _)) = found {
                    return Ok(Some(block.slice(positions)));
                }
            }
        }
        Ok(None)
    }

    /// Reads all batches of one block of an object; none if it has no such block.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub async fn read_block(
        &self,
        partition: TierPartition,
        object: &TierObject,
        number: usize,
    ) -> Result<Bytes, TierError> {
        let source = Source { partition, object: *object };
        if number >= self.index(source).await?.blocks.len() {
            return Ok(Bytes::new());
        }
        let block = self.block(source, number).await?;
        self.cache.touch(source.part(Some(number)), Progress::Finished);
        Ok(block)
    }

    /// Reads the producer state at the end of an object; `None` if it has none.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub async fn producers(
        &self,
        partition: TierPartition,
        object: &TierObject,
    ) -> Result<Option<Bytes>, TierError> {
        if object.producers_bytes == 0 {
            return Ok(None);
        }
        let key = layout::object_key(partition, object.id);
        let bytes = self.fetch(&key, object::producers_range(object)).await?;
        object::decode_producers(&key, &bytes).map(Some)
    }

    /// Reads a whole object from the store, not from the cache, and verifies its checksums.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub async fn verify(
        &self,
        partition: TierPartition,
        object: &TierObject,
    ) -> Result<(), TierError> {
        let key = layout::object_key(partition, object.id);
        let bytes = self.fetch(&key, object::index_range(object)).await?;
        for blocks in object::decode_index(&key, object, &bytes)?.blocks.chunks(8) {
            let mut reads = Vec::new();
            for block in blocks {
                reads.push(self.fetch_block(&key, block));
            }
            futures_util::future::try_join_all(reads).await?;
        }
        self.producers(partition, object).await.map(drop)
    }

    async fn index(&self, source: Source) -> Result<Arc<ObjectIndex>, TierError> {
        let (mut outcome, load) = self.cache.find(source.part(None), 1);
        if let Some(load) = load {
            tokio::spawn(self.clone().load_index(source, load));
        }
        let part = outcome.wait_for(Option::is_some).await.ok().and_then(|part| part.clone());
        match part.transpose()? {
            Some(Part::Index(index, _)) => {
                // Evicting an index frees little, and makes the blocks in memory unreadable.
                self.cache.touch(source.part(None), Progress::Unread);
                Ok(index)
            }
            _ => Err(TierError::Busy { key: source.key() }),
        }
    }

    async fn block(&self, source: Source, number: usize) -> Result<Bytes, TierError> {
        let (mut outcome, load) = self.cache.find(source.part(Some(number)), 1);
        if let Some(load) = load {
            tokio::spawn(self.clone().load_block(source, number, load, None));
        }
        let part = outcome.wait_for(Option::is_some).await.ok().and_then(|part| part.clone());
        match part.transpose()? {
            Some(Part::Block(bytes)) => Ok(bytes),
            _ => Err(TierError::Busy { key: source.key() }),
        }
    }

    /// Starts to load `window` blocks, from block `first` of the first object on. The window
    /// doubles for a reader that gets to them.
    fn read_ahead(
        &self,
        partition: TierPartition,
        objects: &[TierObject],
        first: usize,
        window: usize,
    ) {
        assert!(window <= MAX_WINDOW, "the read-ahead exceeds its limit");
        let blocks = objects.iter().flat_map(|object| {
            (0..object.block_count as usize).map(move |number| (*object, number))
        });
        for (object, number) in blocks.skip(first).take(window) {
            let source = Source { partition, object };
            let key = source.part(Some(number));
            if self.cache.contains(key) {
                continue;
            }
            // The block's size is in an index that may not be loaded yet.
            let bytes = allocated_bytes(object.records_bytes.min(BLOCK_BYTES));
            let Some(reservation) = self.cache.reserve_spare(bytes) else { return };
            if let (_, Some(load)) = self.cache.find(key, MAX_WINDOW.min(window * 2)) {
                tokio::spawn(self.clone().load_block(source, number, load, Some(reservation)));
            }
        }
    }

    async fn load_index(self, source: Source, load: Load) {
        let loading = async {
            let key = source.key();
            let reservation = self.reserve(&key, source.object.index_bytes.into()).await?;
            let bytes = self.fetch(&key, object::index_range(&source.object)).await?;
            let index = object::decode_index(&key, &source.object, &bytes)?;
            Ok(Part::Index(Arc::new(index), Arc::new(reservation)))
        };
        self.cache.complete(load, loading.await);
    }

    async fn load_block(
        self,
        source: Source,
        number: usize,
        load: Load,
        spare: Option<Reservation>,
    ) {
        let loading = async {
            let key = source.key();
            // The index has been checked against the manifest's block count.
            let block = self.index(source).await?.blocks[number].clone();
            let bytes = allocated_bytes(block.positions.end - block.positions.start);
            let reservation = match spare.filter(|_| bytes <= BLOCK_BYTES) {
                Some(reservation) => reservation,
                None => self.reserve(&key, bytes).await?,
            };
            Ok(Part::Block(cache::attach(self.fetch_block(&key, &block).await?, reservation)))
        };
        self.cache.complete(load, loading.await);
    }

    async fn reserve(&self, key: &str, bytes: u64) -> Result<Reservation, TierError> {
        self.cache.reserve(bytes).await.ok_or_else(|| TierError::Busy { key: key.to_owned() })
    }

    async fn fetch_block(&self, key: &str, block: &Block) -> Result<Bytes, TierError> {
        assert!(!block.positions.is_empty(), "a block is read from an unchecked index");
        let bytes = self.fetch(key, block.positions.clone()).await?;
        if crc32c(&bytes) != block.crc {
            let reason =
                format!("the records before offset {} fail their checksum", block.end_offset);
            return Err(TierError::damaged(key, reason));
        }
        Ok(bytes)
    }

    async fn fetch(&self, key: &str, range: Range<u64>) -> Result<Bytes, TierError> {
        let _turn = self.requests.acquire().await;
        let bytes = self.store.get_range(key, range.clone()).await?;
        match bytes.len() as u64 == range.end - range.start {
            true => Ok(bytes),
            false => Err(TierError::damaged(key, "it is shorter than the manifest says")),
        }
    }
}

/// The batches of a verified block, with their positions in it.
fn batches(block: &[u8]) -> impl Iterator<Item = (Range<usize>, Batch<'_>)> {
    let mut position = 0;
    std::iter::from_fn(move || {
        let (batch, _) = Batch::parse(&block[position..]).ok()?;
        let start = position;
        position += batch.total_bytes();
        Some((start..position, batch))
    })
}

/// Returns the positions and offsets of the first batches whose last offset is in `wanted`.
fn select_batches(
    block: &[u8],
    wanted: Range<Offset>,
    max_bytes: usize,
) -> Option<(Range<usize>, Range<Offset>)> {
    let mut found = batches(block)
        .skip_while(|(_, batch)| batch.last_offset() < wanted.start)
        .take_while(|(_, batch)| batch.last_offset() < wanted.end);
    let (first_positions, first) = found.next()?;
    let start = first_positions.start;
    let fitting = found.take_while(|(positions, _)| positions.end - start <= max_bytes);
    let (last_positions, last) = fitting.last().unwrap_or((first_positions, first));
    Some((start..last_positions.end, first.base_offset()..last.next_offset()))
}

fn aborted_among(
    manifest: &Manifest,
    index: &ObjectIndex,
    offsets: &Range<Offset>,
) -> Vec<AbortedRange> {
    let mut aborted = index.aborted.iter().copied().filter(|it| it.overlaps(offsets)).collect();
    apply_notes(&mut aborted, &manifest.aborted, offsets);
    aborted
}
