//! The client settings. Clients retry quickly, so that the measurements reflect the cluster.

use rdkafka::ClientConfig;

pub use crate::topic_names::TOPIC;

/// The topic whose config is changed to probe the controller.
pub const PROBE_TOPIC: &str = "nemesis-probe";

/// The compacted topic.
pub const COMPACTED_TOPIC: &str = "nemesis-table";
pub const COMPACTED_PARTITIONS: u32 = 3;

#[derive(Clone, Debug)]
pub struct ClientSettings {
    pub bootstrap: String,
    pub partitions: u32,
    /// The record size in bytes.
    pub size: usize,
    /// The factor by which pauses, polls and backoffs are longer than usual.
    pub slowdown: u32,
}

impl ClientSettings {
    fn client(&self) -> ClientConfig {
        let mut config = ClientConfig::new();
        let longest_backoff = (100 * self.slowdown.isqrt()).to_string();
        config
            .set("bootstrap.servers", &self.bootstrap)
            .set("reconnect.backoff.ms", (10 * self.slowdown).to_string())
            .set("reconnect.backoff.max.ms", &longest_backoff)
            .set("retry.backoff.ms", (10 * self.slowdown).to_string())
            .set("retry.backoff.max.ms", &longest_backoff)
            .set("topic.metadata.refresh.fast.interval.ms", "50")
            .set("socket.timeout.ms", "5500")
            .set("socket.connection.setup.timeout.ms", "2000")
            .set("log_level", "0");
        config
    }

    /// Returns the config of an idempotent producer with acks=all.
    pub fn producer(&self) -> ClientConfig {
        let mut config = self.client();
        config
            .set("enable.idempotence", "true")
            .set("acks", "all")
            .set("request.timeout.ms", "5000")
            // Longer than any fault, so that no record times out because of one.
            .set("message.timeout.ms", "120000")
            .set("queue.buffering.max.messages", "200000")
            .set("linger.ms", "5");
        config
    }

    /// Returns the config of a consumer without a group, which must be given its start offsets.
    pub fn consumer(&self, group: &str) -> ClientConfig {
        let mut config = self.client();
        config
            .set("group.id", group)
            .set("isolation.level", "read_committed")
            .set("enable.auto.commit", "false")
            .set("auto.offset.reset", "error")
            .set("check.crcs", "true")
            .set("fetch.wait.max.ms", (50 * self.slowdown).to_string())
            .set("fetch.error.backoff.ms", (50 * self.slowdown).to_string());
        config
    }

    pub fn member(&self, group: &str) -> ClientConfig {
        let mut config = self.consumer(group);
        config
            .set("enable.auto.commit", "true")
            .set("auto.commit.interval.ms", "1000")
            .set("auto.offset.reset", "earliest")
            .set("session.timeout.ms", "10000");
        config
    }
}
