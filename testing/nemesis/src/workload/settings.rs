//! The settings of librdkafka. Clients retry quickly, so that the measurements reflect the cluster.

use rdkafka::ClientConfig;

use super::contract::WorkloadContext;
use crate::cluster::access::ClusterAccess;
use crate::error::RunResult;

#[derive(Clone)]
pub struct ClientSettings {
    pub access: ClusterAccess,
    /// The factor by which pauses, polls and backoffs are longer than usual.
    pub slowdown: u32,
}

impl ClientSettings {
    /// Creates a user who may write and read a topic. Its groups and transactional ids must start
    /// with the topic's name.
    pub fn for_topic(context: &WorkloadContext, name: &str) -> RunResult<Self> {
        let producer = format!("--producer --prefixed --topic {name} --txn {name}");
        let consumer = format!("--consumer --prefixed --topic {name} --group {name}");
        let access = context.cluster.user(name, &[&producer, &consumer])?;
        Ok(Self { access, slowdown: context.slowdown })
    }

    fn client(&self) -> ClientConfig {
        let mut config = ClientConfig::from_iter(self.access.librdkafka_properties());
        let longest_backoff = (100 * self.slowdown.isqrt()).to_string();
        config
            .set("reconnect.backoff.ms", (10 * self.slowdown).to_string())
            // Each connection costs a TLS handshake and a SCRAM key.
            .set("reconnect.backoff.max.ms", (100 * self.slowdown).to_string())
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
            .set("linger.ms", (5 * self.slowdown.pow(2)).to_string());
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
}
