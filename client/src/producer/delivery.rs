//! The outcome of sent records. Records of a batch share one outcome, until the batch is split.

use std::fmt;
use std::pin::Pin;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use milena_protocol::ids::{Offset, PartitionIndex, Timestamp};
use tokio::sync::Notify;

use crate::consumer::Key;
use crate::error::{BoxedFuture, ClientError};

/// An acknowledged record.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Delivered {
    /// The topic name.
    pub topic: Arc<str>,
    /// The partition that the record was written to.
    pub partition: PartitionIndex,
    /// The record's offset; −1 if the broker does not report it (`acks=0`).
    pub offset: Offset,
    /// When the broker appended it; −1 if the record keeps its own timestamp.
    pub log_append_time: Timestamp,
}

/// A sent record whose outcome is pending. Await it for the acknowledgement.
///
/// Dropping it does not cancel the record. If the record then fails, the producer logs an error
/// with `tracing`, and [`flush`](crate::producer::Producer::flush) returns it.
#[derive(Clone, Debug)]
pub struct Delivery {
    pub(super) outcome: Arc<BatchOutcome>,
    pub(super) index: i32,
}

impl Delivery {
    /// Waits for the acknowledgement, as awaiting the delivery itself does.
    ///
    /// # Errors
    /// When the producer gave up on the record. After a timeout or a lost connection, the broker
    /// may have written it nevertheless.
    pub async fn wait(mut self) -> Result<Delivered, ClientError> {
        loop {
            if let Some(result) = self.observe() {
                return result;
            }
            self.outcome.state().await;
        }
    }

    /// Returns the record's result if it has one, which then counts as seen by the application.
    fn observe(&mut self) -> Option<Result<Delivered, ClientError>> {
        loop {
            let (half, skipped) = match self.outcome.state.get()? {
                OutcomeState::Acknowledged(first) => {
                    // Without a base offset, no record of the batch has one.
                    let offset = match first.offset {
                        Offset::NONE => Offset::NONE,
                        base => base.plus(i64::from(self.index)),
                    };
                    return Some(Ok(Delivered { offset, ..first.clone() }));
                }
                OutcomeState::Failed { error, .. } => {
                    self.outcome.observed_failures.fetch_add(1, Ordering::Relaxed);
                    return Some(Err(error.clone()));
                }
                OutcomeState::Split { at, halves: [first, _] } if self.index < *at => (first, 0),
                OutcomeState::Split { at, halves: [_, second] } => (second, *at),
            };
            *self = Self { outcome: Arc::clone(half), index: self.index - skipped };
        }
    }
}

impl IntoFuture for Delivery {
    type Output = Result<Delivered, ClientError>;
    type IntoFuture = DeliveryFuture;

    fn into_future(self) -> DeliveryFuture {
        DeliveryFuture { delivery: self, waiting: None }
    }
}

/// The future of an awaited [`Delivery`]. It resolves as [`Delivery::wait`] does.
#[must_use = "futures do nothing unless they are awaited"]
pub struct DeliveryFuture {
    delivery: Delivery,
    /// Allocated only while the batch is pending, so not for the other records of a batch.
    waiting: Option<BoxedFuture<'static, ()>>,
}

impl Future for DeliveryFuture {
    type Output = Result<Delivered, ClientError>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { delivery, waiting } = self.get_mut();
        loop {
            if let Some(result) = delivery.observe() {
                return Poll::Ready(result);
            }
            let changed = waiting.get_or_insert_with(|| {
                let outcome = Arc::clone(&delivery.outcome);
                Box::pin(async move {
                    outcome.state().await;
                })
            });
            ready!(changed.as_mut().poll(context));
            *waiting = None;
        }
    }
}

impl fmt::Debug for DeliveryFuture {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DeliveryFuture").field(&self.delivery).finish()
    }
}

/// The outcome of a batch. When it is dropped, it logs the failed records that nobody has awaited.
#[derive(Debug)]
pub(crate) struct BatchOutcome {
    state: OnceLock<OutcomeState>,
    changed: Notify,
    /// The partition to name in that log line; `None` for no line.
    logged_as: Option<Key>,
    observed_failures: AtomicI64,
}

#[derive(Debug)]
enum OutcomeState {
    Acknowledged(Delivered),
    Failed {
        error: ClientError,
        records: i32,
    },
    /// The batch was split into the records before `at` and the rest.
    Split {
        at: i32,
        halves: [Arc<BatchOutcome>; 2],
    },
}

impl BatchOutcome {
    pub fn new(logged_as: Option<Key>) -> Arc<Self> {
        let (state, changed, observed_failures) = Default::default();
        Arc::new(Self { state, changed, logged_as, observed_failures })
    }

    pub fn acknowledge(&self, first: Delivered) {
        self.set(OutcomeState::Acknowledged(first));
    }

    /// Has no effect if the outcome is already set.
    pub fn fail(&self, error: ClientError, records: i32) {
        self.set(OutcomeState::Failed { error, records });
    }

    /// Splits the outcome, because the batch is split before record `at`.
    pub fn split(&self, at: i32) -> [Arc<Self>; 2] {
        let halves = [(); 2].map(|()| Self::new(self.logged_as.clone()));
        self.set(OutcomeState::Split { at, halves: halves.clone() });
        halves
    }

    /// Waits until every record is acknowledged or given up. Returns an error of the latter.
    pub async fn wait_settled(self: Arc<Self>) -> Option<ClientError> {
        let (mut open, mut failure) = (vec![self], None);
        while let Some(outcome) = open.pop() {
            match outcome.state().await {
                OutcomeState::Acknowledged(_) => {}
                OutcomeState::Failed { error, .. } => failure = Some(error.clone()),
                OutcomeState::Split { halves, .. } => open.extend(halves.clone()),
            }
        }
        failure
    }

    fn set(&self, state: OutcomeState) {
        let _ = self.state.set(state);
        self.changed.notify_waiters();
    }

    async fn state(&self) -> &OutcomeState {
        loop {
            // Registered before the check, so that a notification between check and wait is not
            // missed.
            let changed = self.changed.notified();
            if let Some(state) = self.state.get() {
                return state;
            }
            changed.await;
        }
    }
}

impl Drop for BatchOutcome {
    fn drop(&mut self) {
        let Some(OutcomeState::Failed { error, records }) = self.state.get() else { return };
        let records = i64::from(*records) - self.observed_failures.load(Ordering::Relaxed);
        if let Some((topic, partition)) = &self.logged_as
            && records > 0
        {
            tracing::error!(
                %topic,
                %partition,
                records,
                %error,
                "records were not acknowledged, and their deliveries were not awaited"
            );
        }
    }
}
