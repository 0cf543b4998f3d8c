//! Counts the requests to a store, for metrics.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use super::contract::{Condition, Listing, Store, StoreFuture, UploadPacer, Version};
use crate::error::{StoreError, StoreErrorKind};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestCounts {
    pub requests: u64,
    /// Requests without a definite result. A missing object or a failed condition is not counted.
    pub errors: u64,
    /// The content that successful requests have transferred.
    pub bytes: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreCounts {
    pub get: RequestCounts,
    pub put: RequestCounts,
    pub delete: RequestCounts,
    pub list: RequestCounts,
}

impl StoreCounts {
    /// The number of requests that had a definite result.
    pub fn responses(&self) -> u64 {
        [self.get, self.put, self.delete, self.list].iter().map(|it| it.requests - it.errors).sum()
    }
}

#[derive(Debug)]
pub struct CountedStore {
    inner: Mutex<Arc<dyn Store>>,
    counts: Mutex<StoreCounts>,
}

impl CountedStore {
    pub fn new(inner: Arc<dyn Store>) -> Self {
        Self { inner: Mutex::new(inner), counts: Mutex::default() }
    }

    /// Sends later requests through another client of the same store, such as one with new keys.
    pub fn replace(&self, inner: Arc<dyn Store>) {
        *self.inner.lock() = inner;
    }

    fn current(&self) -> Arc<dyn Store> {
        Arc::clone(&self.inner.lock())
    }

    pub fn counts(&self) -> StoreCounts {
        *self.counts.lock()
    }
}

impl RequestCounts {
    fn add(&mut self, transferred: Result<usize, &StoreError>) {
        self.requests += 1;
        match transferred.map_err(|error| error.kind) {
            Ok(bytes) => self.bytes += bytes as u64,
            Err(StoreErrorKind::NotFound | StoreErrorKind::Conflict) => {}
            Err(StoreErrorKind::Denied | StoreErrorKind::Unavailable) => self.errors += 1,
        }
    }
}

impl Store for CountedStore {
    fn get<'a>(&'a self, key: &'a str) -> StoreFuture<'a, (Bytes, Version)> {
        Box::pin(async move {
            let result = self.current().get(key).await;
            self.counts.lock().get.add(result.as_ref().map(|(bytes, _)| bytes.len()));
            result
        })
    }

    fn get_range<'a>(&'a self, key: &'a str, range: Range<u64>) -> StoreFuture<'a, Bytes> {
        Box::pin(async move {
            let result = self.current().get_range(key, range).await;
            self.counts.lock().get.add(result.as_ref().map(Bytes::len));
            result
        })
    }

    fn put<'a>(
        &'a self,
        key: &'a str,
        parts: Vec<Bytes>,
        condition: Condition,
    ) -> StoreFuture<'a, Version> {
        Box::pin(async move {
            let bytes = parts.iter().map(Bytes::len).sum();
            let result = self.current().put(key, parts, condition).await;
            self.counts.lock().put.add(result.as_ref().map(|_| bytes));
            result
        })
    }

    fn put_paced<'a>(
        &'a self,
        key: &'a str,
        parts: Vec<Bytes>,
        pacer: Box<dyn UploadPacer>,
    ) -> StoreFuture<'a, Version> {
        Box::pin(async move {
            let bytes = parts.iter().map(Bytes::len).sum();
            let result = self.current().put_paced(key, parts, pacer).await;
            self.counts.lock().put.add(result.as_ref().map(|_| bytes));
            result
        })
    }

    fn delete<'a>(&'a self, keys: &'a [String]) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            let result = self.current().delete(keys).await;
            self.counts.lock().delete.add(result.as_ref().map(|()| 0));
            result
        })
    }

    fn list<'a>(&'a self, folder: &'a str) -> StoreFuture<'a, Listing> {
        Box::pin(async move {
            let result = self.current().list(folder).await;
            self.counts.lock().list.add(result.as_ref().map(|_| 0));
            result
        })
    }

    fn write_interval(&self) -> Duration {
        self.current().write_interval()
    }
}
