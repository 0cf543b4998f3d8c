//! Subscriptions: which metrics a client should push, and how often.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_protocol::codec::Text;
use milena_protocol::ids::Uuid;
use milena_protocol::record::batch::crc32c;

use super::pattern::{ClientAttributes, ClientPatterns};
use crate::configs::{ConfigKey, ConfigValue, client_metrics_keys};
use crate::metadata::image::{ConfigOverrides, ConfigResource, MetadataImage};

/// In a subscription this means all metrics.
const ALL: &str = "*";
/// The metrics behind `milena client list`. They show whether a client is waiting, for which
/// broker, and whether it is throttled.
pub const BASIC_METRICS: [&str; 12] = [
    "org.apache.kafka.consumer.coordinator.assigned.partitions",
    "org.apache.kafka.consumer.coordinator.commit.latency",
    "org.apache.kafka.consumer.coordinator.rebalance.latency",
    "org.apache.kafka.consumer.fetch.manager.fetch.latency",
    "org.apache.kafka.consumer.fetch.manager.fetch.throttle.time",
    "org.apache.kafka.consumer.node.request.latency",
    "org.apache.kafka.consumer.poll.idle.ratio",
    "org.apache.kafka.producer.connection.creation.rate",
    "org.apache.kafka.producer.node.request.latency",
    "org.apache.kafka.producer.produce.throttle.time",
    "org.apache.kafka.producer.record.queue.time",
    "org.apache.kafka.producer.request.latency",
];

#[derive(Clone, Debug, Default)]
pub struct Subscriptions(Vec<Subscription>);

#[derive(Clone, Debug)]
struct Subscription {
    metrics: Vec<String>,
    interval: Duration,
    clients: ClientPatterns,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestedMetrics {
    /// Sorted metric name prefixes. A single empty prefix matches all metrics.
    prefixes: BTreeSet<String>,
    pub interval: Duration,
}

impl Subscriptions {
    /// Reads the subscriptions from an image. A subscription with an expression that only other
    /// brokers support matches no client.
    pub fn of(image: &MetadataImage) -> Self {
        let resources = image.configs();
        let subscriptions = resources.filter(|(it, _)| it.kind == ConfigResource::CLIENT_METRICS);
        Self(subscriptions.filter_map(|(_, overrides)| Subscription::read(overrides)).collect())
    }

    /// Returns the union of the metrics of all matching subscriptions, with the shortest of their
    /// intervals. If none matches, no metrics are requested.
    pub fn of_client(&self, client: &ClientAttributes<'_>) -> RequestedMetrics {
        let mut requested = RequestedMetrics::default();
        for one in self.0.iter().filter(|one| one.clients.fit(client)) {
            requested.interval = requested.interval.min(one.interval);
            requested.prefixes.extend(one.metrics.iter().cloned());
        }
        if requested.prefixes.contains(ALL) {
            // Some clients treat `*` as a literal prefix, but all of them support the empty prefix.
            requested.prefixes = BTreeSet::from([String::new()]);
        }
        requested
    }
}

impl Subscription {
    fn read(overrides: &ConfigOverrides) -> Option<Self> {
        Some(Self {
            metrics: setting(overrides, client_metrics_keys::METRICS),
            interval: setting(overrides, client_metrics_keys::INTERVAL_MS),
            clients: ClientPatterns::read(overrides.get("match").map_or("", Text::as_str)).ok()?,
        })
    }
}

fn setting<T: ConfigValue>(overrides: &ConfigOverrides, key: ConfigKey<T>) -> T {
    key.read(|declaration| declaration.normalised(overrides.get(declaration.name)?.as_str()))
}

impl Default for RequestedMetrics {
    /// No metrics. The client asks again after the default interval.
    fn default() -> Self {
        let interval = client_metrics_keys::INTERVAL_MS.read(|_| None);
        Self { prefixes: BTreeSet::new(), interval }
    }
}

impl RequestedMetrics {
    /// Returns the metric name prefixes. A single empty prefix matches all metrics.
    pub fn prefixes(&self) -> impl Iterator<Item = &str> {
        self.prefixes.iter().map(String::as_str)
    }

    /// Returns the subscription id for a client. It depends only on what is requested from that
    /// client, so the client can switch brokers without fetching its subscription again.
    pub fn id(&self, client: Uuid) -> i32 {
        let mut text = self.interval.as_millis().to_string();
        for prefix in self.prefixes() {
            text.push(',');
            text.push_str(prefix);
        }
        let of_client =
            client.0.as_chunks().0.iter().fold(0, |hash, part| hash ^ u32::from_be_bytes(*part));
        (crc32c(text.as_bytes()) ^ of_client).cast_signed()
    }
}
