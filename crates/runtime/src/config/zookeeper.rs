//! The listeners and settings of the ZooKeeper service.

use std::fmt;

use milena_cluster::configs::{broker_keys, elements};
use milena_zookeeper::ServerSettings;

use super::listener_security::{ListenerSecurity, ZOOKEEPER};
use super::listeners::{HostPort, SecurityProtocol, ZooKeeperListener, listener_prefix};
use super::reading::ConfigReader;
use super::typed::Config;
use crate::limits::memory_plan::MemoryPart;

const LISTENERS_FORM: &str = "a list of HOST:PORT or SSL://HOST:PORT, such as 127.0.0.1:2181";
const PROTECTED: &str = "a loopback address such as 127.0.0.1:2181, or SSL://HOST:PORT with \
    listener.name.zookeeper.ssl.client.auth=required";
const NEEDS_CERTIFICATES: &str = "SSL://HOST:PORT with \
    listener.name.zookeeper.ssl.client.auth=required, because Kafka clients must authenticate too";
const NEEDS_AUTHORIZER: &str = "a loopback address unless authorizer.class.name is set, because \
    any Kafka client could pose as a broker and act as any ZooKeeper user";
const UNPROTECTED: &str = "milena.zookeeper.allow.unauthenticated=true lets everyone who can reach \
    the listener create nodes and sessions";
const DIGEST_FORM: &str = "USER:HASH, where HASH is the output of `printf USER:PASSWORD | openssl \
    sha1 -binary | base64`";
/// The length of a SHA-1 hash in Base64.
const HASH_CHARS: usize = 28;

impl Config {
    /// Reads the ZooKeeper listeners and their TLS settings. Errors are added to the problems.
    pub(super) fn read_zookeeper(&mut self, reading: &mut ConfigReader<'_>) {
        let key = broker_keys::MILENA_ZOOKEEPER_LISTENERS;
        self.zookeeper_listeners = reading.parsed(key, parse_listeners);
        if !self.zookeeper_listeners.is_empty() && !self.process_roles.broker {
            reading.reject(key.name(), "no value on a node without the broker role".to_owned());
        }
        if self.has_zookeeper_tls() {
            self.zookeeper_security =
                ListenerSecurity::read(reading, ZOOKEEPER, SecurityProtocol::Ssl);
        }
        check_settings(reading);
    }

    /// Rejects a listener that is more open than the Kafka listeners, or that they would bypass.
    pub(super) fn check_zookeeper_access(&self, reading: &mut ConfigReader<'_>) {
        if reading.get(broker_keys::MILENA_ZOOKEEPER_ALLOW_UNAUTHENTICATED) {
            return;
        }
        let client_auth = broker_keys::SSL_CLIENT_AUTH;
        let own = format!("{}{}", listener_prefix(ZOOKEEPER), client_auth.name());
        let name = if reading.is_set(&own) { own.as_str() } else { client_auth.name() };
        let needs_certificate = reading.get_as(client_auth, name) == "required";
        let admits_anonymous_clients = self.admits_anonymous_clients(reading);
        let can_be_bypassed = reading.get(broker_keys::AUTHORIZER_CLASS_NAME).is_none()
            && self.listeners.iter().any(|it| !it.endpoint().is_loopback());
        let problem = |it: &ZooKeeperListener| match (
            it.is_encrypted && needs_certificate,
            it.endpoint.is_loopback(),
        ) {
            (false, _) if !admits_anonymous_clients => Some(NEEDS_CERTIFICATES),
            (false, false) => Some(PROTECTED),
            (true, false) if can_be_bypassed => Some(NEEDS_AUTHORIZER),
            _ => None,
        };
        if let Some(expected) = self.zookeeper_listeners.iter().find_map(problem) {
            let key = broker_keys::MILENA_ZOOKEEPER_LISTENERS.name();
            reading.reject(key, format!("{expected}; {UNPROTECTED}"));
        }
    }

    pub(super) fn has_zookeeper_tls(&self) -> bool {
        self.zookeeper_listeners.iter().any(|listener| listener.is_encrypted)
    }

    /// Returns the settings with which this node serves ZooKeeper clients while it is their leader.
    pub fn zookeeper_settings(&self) -> ServerSettings {
        let super_digest = self.get(broker_keys::MILENA_ZOOKEEPER_SUPER_DIGEST);
        ServerSettings {
            min_session_timeout_ms: self.get(broker_keys::MILENA_ZOOKEEPER_MIN_SESSION_TIMEOUT_MS),
            max_session_timeout_ms: self.get(broker_keys::MILENA_ZOOKEEPER_MAX_SESSION_TIMEOUT_MS),
            super_digest: super_digest.map(|digest| digest.reveal().clone()),
            container_check_interval_ms: self
                .get(broker_keys::MILENA_ZOOKEEPER_CONTAINER_CHECK_INTERVAL_MS),
            max_tree_bytes: self
                .explicit(broker_keys::MILENA_ZOOKEEPER_MAX_TREE_BYTES)
                .unwrap_or_else(|| MemoryPart::ZooKeeperTree.bytes()),
            max_watch_bytes: self
                .explicit(broker_keys::MILENA_ZOOKEEPER_MAX_WATCH_BYTES)
                .unwrap_or_else(|| MemoryPart::ZooKeeperWatches.bytes()),
            max_backlog_bytes: MemoryPart::ZooKeeperResponses.bytes(),
            snapshot_threshold_bytes: self
                .get(broker_keys::MILENA_ZOOKEEPER_SNAPSHOT_THRESHOLD_BYTES),
        }
    }

    pub fn zookeeper_replication_factor(&self) -> i16 {
        self.get(broker_keys::MILENA_ZOOKEEPER_REPLICATION_FACTOR)
    }
}

fn check_settings(reading: &mut ConfigReader<'_>) {
    let (min, max) = (
        broker_keys::MILENA_ZOOKEEPER_MIN_SESSION_TIMEOUT_MS,
        broker_keys::MILENA_ZOOKEEPER_MAX_SESSION_TIMEOUT_MS,
    );
    if reading.get(max) < reading.get(min) {
        reading.reject(max.name(), format!("at least {}", min.name()));
    }
    let digest = broker_keys::MILENA_ZOOKEEPER_SUPER_DIGEST;
    let is_digest = |id: &str| {
        id.split_once(':').is_some_and(|(_, hash)| hash.len() == HASH_CHARS && hash.ends_with('='))
    };
    if reading.get(digest).is_some_and(|id| !is_digest(id.reveal())) {
        reading.reject(digest.name(), DIGEST_FORM.to_owned());
    }
}

fn parse_listeners(value: &str) -> Result<Vec<ZooKeeperListener>, String> {
    let parse = |element: &str| {
        let (protocol, endpoint) = element.split_once("://").unwrap_or(("PLAINTEXT", element));
        let protocol = SecurityProtocol::parse(protocol).filter(|it| !it.has_login())?;
        let endpoint = HostPort::parse(endpoint)?;
        Some(ZooKeeperListener { endpoint, is_encrypted: protocol.is_encrypted() })
    };
    elements(value).map(|it| parse(it).ok_or_else(|| LISTENERS_FORM.to_owned())).collect()
}

impl fmt::Display for ZooKeeperListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_encrypted { "SSL://" } else { "" }, self.endpoint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(settings: &[&str]) -> Result<Config, String> {
        Config::from_settings(settings).map_err(|it| it.to_string())
    }

    #[test]
    fn a_reachable_listener_without_certificates_needs_consent() {
        assert!(load(&[]).unwrap().zookeeper_listeners.is_empty());
        load(&["milena.zookeeper.listeners=localhost:2181,[::1]:2181"]).unwrap();
        let open = "milena.zookeeper.listeners=127.0.0.1:2181,:2182";
        assert!(load(&[open]).unwrap_err().contains("allow.unauthenticated=true"));
        load(&[open, "milena.zookeeper.allow.unauthenticated=true"]).unwrap();
        let tls = load(&["milena.zookeeper.listeners=SSL://:2281"]).unwrap_err();
        assert!(tls.contains("ssl.client.auth=required"), "{tls}");
    }

    #[test]
    fn a_listener_is_neither_more_open_than_kafkas_nor_bypassed_by_them() {
        let local = "milena.zookeeper.listeners=127.0.0.1:2181";
        let scram = ["listeners=SASL_PLAINTEXT://127.0.0.1:9092", local];
        assert!(load(&scram).unwrap_err().contains("Kafka clients must authenticate too"));
        let mut settings = vec![
            "listeners=PLAINTEXT://:9092",
            "milena.zookeeper.listeners=SSL://:2281",
            "listener.name.zookeeper.ssl.client.auth=required",
        ];
        assert!(load(&settings).unwrap_err().contains("pose as a broker"));
        settings
            .push("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        // The keystore is still missing.
        assert!(!load(&settings).unwrap_err().contains("pose as a broker"));
    }

    #[test]
    fn a_password_in_place_of_a_digest_is_rejected_and_not_printed() {
        let error = load(&["milena.zookeeper.super.digest=super:hunter2"]).unwrap_err();
        assert!(error.contains("USER:HASH") && !error.contains("hunter2"), "{error}");
    }
}
