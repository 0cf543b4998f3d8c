//! Receives client metrics.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use milena_cluster::client_metrics::{
    AnnouncedPush, ClientAttributes, ClientReport, ClientTable, RequestedMetrics, Subscriptions,
};
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Uuid;
use parking_lot::Mutex;

use super::outbox::MetricsOutbox;
use super::series::ClientSeries;
use super::summary::{ClientDetails, ClientSummary};
use crate::system::clock::SteadyClock;

/// The clients of this broker that send metrics.
#[derive(Debug, Default)]
pub struct ClientMetrics {
    clock: SteadyClock,
    subscriptions: ArcSwap<Subscriptions>,
    table: Mutex<ClientTable>,
    max_bytes: OnceLock<usize>,
    /// For a collector of OpenTelemetry.
    pub for_collector: MetricsOutbox,
    pub for_topic: MetricsOutbox,
    taken: AtomicU64,
    refused: AtomicU64,
}

impl ClientMetrics {
    /// Limits the memory of the clients' latest metrics. Only the first call has an effect.
    pub fn limit(&self, max_bytes: usize) {
        let _ = self.max_bytes.set(max_bytes);
    }

    /// Applies the subscriptions in an image.
    pub fn follow(&self, image: &MetadataImage) {
        self.subscriptions.store(Arc::new(Subscriptions::of(image)));
    }

    /// Returns the metrics that the subscriptions request from a client.
    pub fn wanted_of(&self, client: &ClientAttributes<'_>) -> RequestedMetrics {
        self.subscriptions.load().of_client(client)
    }

    /// Handles a client's request for its subscription.
    pub fn subscribe(&self, id: Uuid, wanted: &RequestedMetrics) -> Result<(), ErrorCode> {
        self.table.lock().subscribe(self.clock.now(), id, wanted)
    }

    /// Admits a client's push. The metrics are then stored with [`ClientMetrics::keep`] or rejected
    /// with [`ClientMetrics::reject`].
    pub fn push(
        &self,
        id: Uuid,
        wanted: &RequestedMetrics,
        push: &AnnouncedPush,
        limit_bytes: usize,
    ) -> Result<(), ErrorCode> {
        let pushed = self.table.lock().push(self.clock.now(), id, wanted, push, limit_bytes);
        pushed.inspect_err(|_| {
            self.refused.fetch_add(1, Ordering::Relaxed);
        })
    }

    pub fn keep(&self, id: Uuid, report: ClientReport) {
        self.taken.fetch_add(1, Ordering::Relaxed);
        let max_bytes = self.max_bytes.get().copied().unwrap_or(usize::MAX);
        self.table.lock().keep(self.clock.now(), id, report, max_bytes);
    }

    /// Records that a client's metrics could not be decoded.
    pub fn reject(&self, id: Uuid, error: ErrorCode) {
        self.refused.fetch_add(1, Ordering::Relaxed);
        self.table.lock().fail(id, error);
    }

    /// The clients that have sent metrics.
    pub fn list(&self) -> Vec<ClientSummary> {
        let reports = self.table.lock().reports(self.clock.now());
        let summary = |(id, age, report): &(Uuid, Duration, Arc<ClientReport>)| {
            ClientSummary::of(*id, *age, report)
        };
        reports.iter().map(summary).collect()
    }

    /// Returns all metrics of the clients with this client id or instance id.
    pub fn details(&self, client: &str) -> Vec<ClientDetails> {
        let reports = self.table.lock().reports(self.clock.now());
        let requested = reports.iter().filter(|(id, _, report)| {
            report.identity.client_id == client || id.to_string() == client
        });
        requested.map(|(id, age, report)| ClientDetails::of(*id, *age, report)).collect()
    }

    /// Returns at most `limit` series for the metrics page.
    pub fn series(&self, limit: usize) -> ClientSeries {
        let now = self.clock.now();
        let (reports, clients) = {
            let table = self.table.lock();
            (table.reports(now), table.count(now))
        };
        let reports = reports.into_iter().map(|(_, _, report)| report).collect();
        ClientSeries {
            clients,
            taken: self.taken.load(Ordering::Relaxed),
            refused: self.refused.load(Ordering::Relaxed),
            lost: self.for_collector.lost() + self.for_topic.lost(),
            ..ClientSeries::of(reports, limit)
        }
    }
}
