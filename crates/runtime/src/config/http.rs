//! HTTP security settings, and which HTTP listeners require authentication.

use std::sync::Arc;

use milena_cluster::configs::broker_keys;

use super::listener_security::{ListenerSecurity, is_anonymous};
use super::listeners::ListenerConfig;
use super::reading::ConfigReader;
use super::typed::Config;
use crate::security::sasl::SaslSettings;
use crate::security::token_verifier::TokenVerifier;

/// Describes the valid values of HTTP listeners in the error for an unprotected node.
const PROTECTED: &str = "https:// with authentication for addresses that other machines can reach, \
    or a loopback address such as http://127.0.0.1:9644; http.authentication=required also allows \
    http://, which sends passwords in plaintext, and http.allow.unauthenticated=true opens HTTP to \
    everyone who can reach this machine";

impl Config {
    /// Reads how `http_listeners` and `registry_listeners` are secured. Errors are added to the
    /// problems.
    pub(super) fn read_http(&mut self, reading: &mut ConfigReader<'_>) {
        self.http_security = ListenerSecurity::read_http(reading, self.has_https());
        let requested = reading.get(broker_keys::HTTP_AUTHENTICATION);
        let may_be_open = reading.get(broker_keys::HTTP_ALLOW_UNAUTHENTICATED);
        let has_authorizer = reading.get(broker_keys::AUTHORIZER_CLASS_NAME).is_some();
        let admits_anonymous_clients = self.admits_anonymous_clients(reading);
        let registry_key = broker_keys::MILENA_SCHEMA_REGISTRY_LISTENERS.name();
        if !self.registry_listeners.is_empty() && !self.process_roles.broker {
            reading.reject(registry_key, "no value on a node without the broker role".to_owned());
        }
        for (key, listeners) in [
            (broker_keys::HTTP_LISTENERS.name(), &mut self.http_listeners),
            (registry_key, &mut self.registry_listeners),
        ] {
            let mut is_protected = true;
            for listener in listeners {
                let is_local = listener.endpoint.is_loopback();
                // Passwords would be sent in plaintext, so other machines get only the metrics.
                let is_for_metrics = !listener.is_encrypted && key != registry_key;
                listener.has_local_api = requested.is_none()
                    && !may_be_open
                    && !has_authorizer
                    && (is_local || is_for_metrics);
                listener.requires_login = match &requested {
                    Some(requested) => requested == "required",
                    None if listener.has_local_api => !admits_anonymous_clients,
                    None => !may_be_open,
                };
                let has_safe_login =
                    listener.requires_login && (listener.is_encrypted || requested.is_some());
                is_protected &= is_local || may_be_open || has_safe_login || listener.has_local_api;
            }
            if !is_protected {
                reading.reject(key, PROTECTED.to_owned());
            }
        }
    }

    /// Whether a Kafka client needs no credentials. If it does, no other service may be open.
    pub(super) fn admits_anonymous_clients(&self, reading: &mut ConfigReader<'_>) -> bool {
        // A dedicated controller has no other listeners than those of the controllers.
        let is_for_clients = |listener: &&ListenerConfig| {
            !self.process_roles.broker || !self.controller_listener_names.contains(&listener.name)
        };
        self.listeners.iter().filter(is_for_clients).any(|it| is_anonymous(reading, it))
    }

    /// Finds the controllers' listeners that other machines can use without credentials, although
    /// clients must authenticate.
    pub(super) fn read_open_controller_listeners(&mut self, reading: &mut ConfigReader<'_>) {
        if !self.admits_anonymous_clients(reading) {
            let listeners = self.listeners.iter().filter(|it| !it.endpoint().is_loopback());
            let open = listeners.filter(|it| is_anonymous(reading, it));
            self.open_controller_listeners = open.map(|it| it.name.clone()).collect();
        }
    }

    pub(super) fn has_https(&self) -> bool {
        let mut listeners = self.http_listeners.iter().chain(&self.registry_listeners);
        listeners.any(|listener| listener.is_encrypted)
    }

    /// Returns the PLAIN users that may authenticate over HTTP: those configured for HTTP, or else
    /// those of all client listeners.
    pub fn http_users(&self) -> Vec<Arc<SaslSettings>> {
        match &self.http_security.sasl {
            Some(own) => vec![own.clone()],
            None => self.client_logins().cloned().collect(),
        }
    }

    /// Returns the token verifiers for HTTP, which are those of the client listeners.
    pub fn http_tokens(&self) -> Vec<Arc<TokenVerifier>> {
        self.client_logins().filter_map(|settings| settings.tokens.clone()).collect()
    }

    fn client_logins(&self) -> impl Iterator<Item = &Arc<SaslSettings>> {
        let is_for_clients = |name: &String| !self.controller_listener_names.contains(name);
        let listeners = self.listener_security.iter().filter(move |(name, _)| is_for_clients(name));
        listeners.filter_map(|(_, security)| security.sasl.as_ref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_listeners_of_clients_decide_whether_http_is_open() {
        let load = |clients: &str| {
            let listeners = format!("listeners={clients},CONTROLLER://:9093");
            let settings = [
                listeners.as_str(),
                "controller.listener.names=CONTROLLER",
                "sasl.enabled.mechanisms=SCRAM-SHA-512",
                "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512",
                "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=\
                 org.apache.kafka.common.security.scram.ScramLoginModule required \
                 username=\"node\" password=\"pw\";",
            ];
            let config = Config::from_settings(&settings).unwrap();
            (config.http_listeners[0].requires_login, config.open_controller_listeners.len())
        };
        assert_eq!(load("SASL_PLAINTEXT://:9092"), (true, 1));
        assert_eq!(load("SASL_PLAINTEXT://:9092,PLAINTEXT://:9094"), (false, 0));
    }
}
