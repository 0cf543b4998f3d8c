//! What tiered storage needs from an object store.

use std::fmt;
use std::ops::Range;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;

use crate::error::StoreError;

/// The result of a request. Dropping it does not stop a write from taking effect.
pub type StoreFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, StoreError>> + Send + 'a>>;

/// Identifies the content that an object had when it was read or written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Version {
    pub(super) tag: Bytes,
    pub(super) generation: Option<String>,
}

/// When a write takes effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    Always,
    /// Only if the object does not exist.
    Absent,
    /// Only if the object still has this version.
    Unchanged(Version),
}

/// The direct children of a folder, in any order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// The name and size in bytes of each object.
    pub objects: Vec<(String, u64)>,
    pub folders: Vec<String>,
}

/// An object store. Keys are paths with `/`. A write is atomic, and is durable and visible to all
/// readers when it returns. Every request ends in bounded time.
pub trait Store: fmt::Debug + Send + Sync {
    fn get<'a>(&'a self, key: &'a str) -> StoreFuture<'a, (Bytes, Version)>;

    /// Reads a range that is not empty. Returns fewer bytes if the object ends within it.
    fn get_range<'a>(&'a self, key: &'a str, range: Range<u64>) -> StoreFuture<'a, Bytes>;

    /// Writes the concatenation of `parts`, and fails unless the store has exactly these bytes. The
    /// version is meaningful only for a conditional write.
    fn put<'a>(
        &'a self,
        key: &'a str,
        parts: Vec<Bytes>,
        condition: Condition,
    ) -> StoreFuture<'a, Version>;

    /// Deletes objects. One that does not exist is no error, and one that is protected does not
    /// keep the others from being deleted.
    fn delete<'a>(&'a self, keys: &'a [String]) -> StoreFuture<'a, ()>;

    /// Lists a folder. One that does not exist is empty.
    fn list<'a>(&'a self, folder: &'a str) -> StoreFuture<'a, Listing>;

    /// The time that must pass between two writes of one key.
    fn write_interval(&self) -> Duration {
        Duration::ZERO
    }
}
