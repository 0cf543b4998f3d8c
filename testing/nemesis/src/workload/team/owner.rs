//! The owner of a namespace: takes each step until it succeeds, and counts it.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use milena_client::ClientError;
use milena_client::admin::{Admin, ConfigChange, Each, Resource};
use milena_client::client::Client;
use milena_protocol::error_code::ErrorCode;
use parking_lot::Mutex;

use crate::cluster::access::ClusterAccess;
use crate::error::RunResult;
use crate::retry::retry;
use crate::workload::contract::WorkloadContext;
use crate::workload::threads::pause;

pub(super) const UNDO_MS: &str = "milena.undo.ms";

#[derive(Default)]
pub(super) struct Tally {
    pub(super) events: BTreeMap<&'static str, u64>,
    pub(super) violations: Vec<String>,
}

pub(super) struct Owner<'a> {
    /// It has the owner's access.
    pub(super) context: &'a WorkloadContext,
    pub(super) admin: Admin,
    pub(super) cycle: u64,
    namespace: &'static str,
    tally: &'a Mutex<Tally>,
    is_over: &'a AtomicBool,
}

/// Returns a client that soon gives up waiting for a topic, but not for a response.
pub(super) fn connect(user: &ClusterAccess) -> Admin {
    let mut options = user.client_options();
    options.patience = Duration::from_secs(5);
    Admin::new(Client::unconnected_over(options, user.transport()))
}

/// Returns the result of a request for one topic.
pub(super) fn only<T>(results: Each<T>) -> Result<(), ClientError> {
    results.into_iter().try_for_each(|(name, it)| it.map(drop).map_err(|error| error.of(name)))
}

/// Accepts the error with which a repeated request learns that the first one has succeeded.
pub(super) fn tolerate(code: ErrorCode, result: Result<(), ClientError>) -> RunResult {
    Ok(result.or_else(|error| if error.code() == Some(code) { Ok(()) } else { Err(error) })?)
}

impl<'a> Owner<'a> {
    pub(super) fn new(
        context: &'a WorkloadContext,
        namespace: &'static str,
        tally: &'a Mutex<Tally>,
        is_over: &'a AtomicBool,
    ) -> Self {
        Self { context, admin: connect(&context.cluster), cycle: 0, namespace, tally, is_over }
    }

    /// Returns a name in the namespace that no other cycle uses.
    pub(super) fn name(&self, role: &str) -> String {
        format!("{}.{}-{role}", self.namespace, self.cycle)
    }

    pub(super) fn owns(&self, topic: &str) -> bool {
        topic.split_once('.').is_some_and(|(prefix, _)| prefix == self.namespace)
    }

    /// The pause after each step, so that faults hit every state.
    pub(super) fn rest(&self) -> Duration {
        let usual = Duration::from_millis(100) * self.context.slowdown;
        self.context.retention.map_or(usual, |it| it / 150)
    }

    /// Repeats an attempt until it succeeds, and counts that as an event.
    pub(super) fn step(
        &self,
        event: &'static str,
        mut attempt: impl AsyncFnMut() -> RunResult,
    ) -> RunResult {
        retry(&format!("complete one of the {event}"), || {
            self.context.runtime.block_on(attempt())
        })?;
        self.count(event, true);
        pause(self.rest(), self.is_over);
        Ok(())
    }

    /// Reports a request that has succeeded.
    ///
    /// # Errors
    /// When it has failed with another code, so that it must be repeated.
    pub(super) fn expect_rejection<T>(
        &self,
        what: &str,
        code: ErrorCode,
        result: Result<T, ClientError>,
    ) -> RunResult {
        let result = result.map(|_| self.report(format!("{what} was not rejected")));
        tolerate(code, result).map_err(|error| format!("{what}: {error}").into())
    }

    /// An event that is only ever counted with `false` still fails a soak.
    pub(super) fn count(&self, event: &'static str, has_occurred: bool) {
        *self.tally.lock().events.entry(event).or_default() += u64::from(has_occurred);
    }

    pub(super) fn report(&self, violation: impl Display) {
        let violation = format!("cycle {} in {}: {violation}", self.cycle, self.namespace);
        eprintln!("{violation}");
        self.tally.lock().violations.push(violation);
    }

    pub(super) async fn delete(&self, topic: &str) -> RunResult {
        let deleted = self.admin.delete_topics(&[topic]).await.and_then(only);
        tolerate(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, deleted)
    }

    /// Deletes the namespace's other topics. The bucket keeps them for the cluster's default time,
    /// which is short in a soak.
    pub(super) async fn delete_others(&self, kept: &str) -> RunResult {
        let topics = self.admin.list_topics().await?;
        for name in topics.iter().map(|it| &*it.name).filter(|it| self.owns(it) && *it != kept) {
            let (topic, change) =
                (Resource::Topic(name.into()), ConfigChange::Delete(UNDO_MS.into()));
            let unset = self.admin.alter_configs(&topic, &[change], false).await;
            tolerate(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, unset)?;
            self.delete(name).await?;
        }
        Ok(())
    }
}
