//! A node's observations about itself over the last few minutes. Other nodes and the command line
//! read them as broker settings that are listed only when requested by name, so that all report the
//! same problems. Older versions and Apache Kafka do not have them.

use std::sync::Arc;

use milena_admin::health::{NodeObservations, OfflineStorage};
use parking_lot::Mutex;

use super::client_metrics::ClientMetrics;
use super::damage::DamageBoard;
use super::stalls::StallBoard;
use super::topic_rates::TopicRates;
use crate::system::clock::WallClock;

/// The setting with the [`NodeObservations`].
pub const OBSERVATIONS_KEY: &str = "milena.observations";
/// The setting with the rates of the busiest topics.
pub const TOPIC_RATES_KEY: &str = "milena.topic.rates";
/// The setting with the last minutes of a topic, whose name follows.
pub const TOPIC_HISTORY_KEY: &str = "milena.topic.history:";

/// The setting with the connected clients, the longest waits first. The broker serves it, since it
/// knows the connections.
pub const CLIENTS_KEY: &str = "milena.clients";
/// The setting with all metrics of a client, whose client id or instance id follows.
pub const CLIENT_KEY: &str = "milena.client:";

/// Whether a key is one of the above, and so no configuration.
#[must_use]
pub fn is_observation(key: &str) -> bool {
    [OBSERVATIONS_KEY, TOPIC_RATES_KEY, CLIENTS_KEY].contains(&key)
        || [TOPIC_HISTORY_KEY, CLIENT_KEY].iter().any(|prefix| key.starts_with(prefix))
}

/// The latest observations.
#[derive(Debug, Default)]
pub struct Observed {
    /// The traffic of topics.
    pub rates: TopicRates,
    /// The current and recent stalls.
    pub stalls: StallBoard,
    /// Damaged logs.
    pub damage: DamageBoard,
    /// The metrics of clients.
    pub clients: ClientMetrics,
    offline_storage: Mutex<OfflineStorage>,
    ca_warnings: Mutex<Vec<String>>,
    noticed: Mutex<Arc<NodeObservations>>,
}

impl Observed {
    /// Returns the node's observations.
    #[must_use]
    pub fn noticed(&self) -> Arc<NodeObservations> {
        let mut noticed = self.noticed.lock().clone();
        let told = Arc::make_mut(&mut noticed);
        told.offline_storage = self.offline_storage.lock().clone();
        told.ca_warnings = self.ca_warnings.lock().clone();
        told.damaged_ranges = self.damage.reports();
        told.stalls = self.stalls.now();
        told.stalled_seconds = self.stalls.longest().as_secs();
        told.wall_clock_ms = WallClock.now().0;
        noticed
    }

    /// Replaces the list of offline data directories and logs.
    pub fn set_offline_storage(&self, offline: OfflineStorage) {
        *self.offline_storage.lock() = offline;
    }

    /// Replaces the warnings about the CA of a secure cluster. Returns the previous ones.
    pub fn replace_ca_warnings(&self, warnings: Vec<String>) -> Vec<String> {
        std::mem::replace(&mut self.ca_warnings.lock(), warnings)
    }

    /// Replaces the node's observations.
    pub fn notice(&self, noticed: NodeObservations) {
        *self.noticed.lock() = Arc::new(noticed);
    }

    /// The value of one of the settings above; none if `key` is another one.
    #[must_use]
    pub fn setting(&self, key: &str) -> Option<String> {
        if key == OBSERVATIONS_KEY {
            return serde_json::to_string(&*self.noticed()).ok();
        }
        if key == TOPIC_RATES_KEY {
            return serde_json::to_string(&self.rates.busiest()).ok();
        }
        if let Some(client) = key.strip_prefix(CLIENT_KEY) {
            return serde_json::to_string(&self.clients.details(client)).ok();
        }
        let history = self.rates.history(key.strip_prefix(TOPIC_HISTORY_KEY)?);
        serde_json::to_string(&history).ok()
    }
}
