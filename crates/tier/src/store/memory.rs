//! A store in memory that fails on demand, for tests and simulations.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use super::contract::{Condition, Listing, Store, StoreFuture, Version};
use crate::error::{StoreError, StoreErrorKind};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Get,
    Put,
    Delete,
    List,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// It succeeds after this time.
    Delay(Duration),
    /// It fails without effect, as with status 503.
    Unavailable,
    /// It fails without effect, as with status 403.
    Denied,
    /// It takes effect, and then fails.
    LostResponse,
    /// It fails, and a write takes effect in [`MemoryStore::apply_late_write`].
    Late,
    /// A write takes effect whatever its condition is.
    IgnoreCondition,
}

type FaultPlan = Box<dyn FnMut(Operation, &str) -> Option<Fault> + Send>;

struct Write {
    key: String,
    /// `None` deletes.
    content: Option<Bytes>,
    condition: Condition,
}

/// A store in memory. It lists in descending order, so that nothing relies on the usual one.
#[derive(Default)]
pub struct MemoryStore {
    objects: Mutex<BTreeMap<String, Bytes>>,
    late: Mutex<Vec<Write>>,
    plan: Mutex<Option<FaultPlan>>,
}

impl fmt::Debug for MemoryStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MemoryStore")
    }
}

impl MemoryStore {
    /// Lets `plan` choose the fault of each request from its kind and key.
    pub fn inject(&self, plan: impl FnMut(Operation, &str) -> Option<Fault> + Send + 'static) {
        *self.plan.lock() = Some(Box::new(plan));
    }

    pub fn heal(&self) {
        *self.plan.lock() = None;
    }

    /// Applies one of the writes that [`Fault::Late`] has held back, if its condition still holds.
    /// `choice` selects it, modulo their number. Returns whether there was one.
    pub fn apply_late_write(&self, choice: usize) -> bool {
        let mut late = self.late.lock();
        let Some(index) = choice.checked_rem(late.len()) else { return false };
        let _ = self.apply(late.remove(index));
        true
    }

    pub fn objects(&self) -> BTreeMap<String, Bytes> {
        self.objects.lock().clone()
    }

    /// Replaces or removes an object without a request, as damage would.
    pub fn overwrite(&self, key: &str, content: Option<Bytes>) {
        let _ = self.apply(Write { key: key.to_owned(), content, condition: Condition::Always });
    }

    async fn next_fault(&self, operation: Operation, key: &str) -> Option<Fault> {
        let fault = self.plan.lock().as_mut().and_then(|plan| plan(operation, key));
        match fault {
            Some(Fault::Delay(delay)) => {
                tokio::time::sleep(delay).await;
                None
            }
            fault => fault,
        }
    }

    async fn admit_read(&self, operation: Operation, key: &str) -> Result<(), StoreError> {
        match self.next_fault(operation, key).await {
            None | Some(Fault::IgnoreCondition) => Ok(()),
            Some(fault) => Err(injected(fault, key)),
        }
    }

    async fn write(&self, operation: Operation, write: Write) -> Result<(), StoreError> {
        let Some(fault) = self.next_fault(operation, &write.key).await else {
            return self.apply(write);
        };
        let error = injected(fault, &write.key);
        match fault {
            Fault::IgnoreCondition => {
                return self.apply(Write { condition: Condition::Always, ..write });
            }
            Fault::LostResponse => drop(self.apply(write)),
            Fault::Late => self.late.lock().push(write),
            Fault::Delay(_) | Fault::Unavailable | Fault::Denied => {}
        }
        Err(error)
    }

    fn apply(&self, write: Write) -> Result<(), StoreError> {
        let mut objects = self.objects.lock();
        let holds = match &write.condition {
            Condition::Always => true,
            Condition::Absent => !objects.contains_key(&write.key),
            Condition::Unchanged(version) => objects.get(&write.key) == Some(&version.tag),
        };
        if !holds {
            return Err(StoreError::conflict(&write.key));
        }
        match write.content {
            Some(content) => objects.insert(write.key, content),
            None => objects.remove(&write.key),
        };
        Ok(())
    }
}

fn injected(fault: Fault, key: &str) -> StoreError {
    let is_denied = fault == Fault::Denied;
    let kind = if is_denied { StoreErrorKind::Denied } else { StoreErrorKind::Unavailable };
    StoreError::new(kind, key, format!("injected fault: {fault:?}"))
}

impl Store for MemoryStore {
    fn get<'a>(&'a self, key: &'a str) -> StoreFuture<'a, (Bytes, Version)> {
        Box::pin(async move {
            self.admit_read(Operation::Get, key).await?;
            let content = self.objects.lock().get(key).cloned();
            let content = content.ok_or_else(|| StoreError::not_found(key))?;
            Ok((content.clone(), Version { tag: content, generation: None }))
        })
    }

    fn get_range<'a>(&'a self, key: &'a str, range: Range<u64>) -> StoreFuture<'a, Bytes> {
        Box::pin(async move {
            let (content, _) = self.get(key).await?;
            let position = |position: u64| content.len().min(position as usize);
            Ok(content.slice(position(range.start)..position(range.end)))
        })
    }

    fn put<'a>(
        &'a self,
        key: &'a str,
        parts: Vec<Bytes>,
        condition: Condition,
    ) -> StoreFuture<'a, Version> {
        Box::pin(async move {
            let content = Bytes::from(parts.concat());
            let write = Write { key: key.to_owned(), content: Some(content.clone()), condition };
            self.write(Operation::Put, write).await?;
            Ok(Version { tag: content, generation: None })
        })
    }

    fn delete<'a>(&'a self, keys: &'a [String]) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            for key in keys {
                let write = Write { key: key.clone(), content: None, condition: Condition::Always };
                self.write(Operation::Delete, write).await?;
            }
            Ok(())
        })
    }

    fn list<'a>(&'a self, folder: &'a str) -> StoreFuture<'a, Listing> {
        Box::pin(async move {
            self.admit_read(Operation::List, folder).await?;
            let prefix = format!("{folder}/");
            let mut listing = Listing::default();
            for (key, content) in self.objects.lock().iter().rev() {
                let Some(name) = key.strip_prefix(&prefix) else { continue };
                match name.split_once('/') {
                    Some((child, _)) => listing.folders.push(child.to_owned()),
                    None => listing.objects.push((name.to_owned(), content.len() as u64)),
                }
            }
            listing.folders.dedup();
            Ok(listing)
        })
    }
}
