//! HTTP security settings, and which HTTP listeners require authentication.

use std::sync::Arc;

use milena_cluster::configs::broker_keys;

use super::listener_security::ListenerSecurity;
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
                listener.requires_login = match &requested {
                    Some(requested) => requested == "required",
                    None => !may_be_open && (has_authorizer || !is_local),
                };
                let has_safe_login =
                    listener.requires_login && (listener.is_encrypted || requested.is_some());
                is_protected &= is_local || may_be_open || has_safe_login;
            }
            if !is_protected {
                reading.reject(key, PROTECTED.to_owned());
            }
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
