//! Reloads truststores and revocation lists, and ends the sessions of clients that they reject.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::broker::Broker;
use crate::config::{Config, SecureFiles};
use crate::security::CredentialKind;
use crate::system::blocking::run_blocking_in_place;

const LOGGER: &str = "milena_broker::background::truststores";

/// How often the files are checked for changes.
const INTERVAL: Duration = Duration::from_secs(10);
/// The same where a change can revoke a client, which has to take effect within a second.
const REVOCATION_INTERVAL: Duration = Duration::from_millis(500);

/// Watches the files of all truststores. Returns at once on a node without any.
pub async fn watch_truststores(broker: Arc<Broker>) {
    let config = &broker.config;
    if config.truststores().next().is_none() {
        return;
    }
    let interval = if can_revoke_clients(config) { REVOCATION_INTERVAL } else { INTERVAL };
    let (mut checked_generation, mut reported) = (0, BTreeSet::new());
    loop {
        tokio::time::sleep(interval).await;
        run_blocking_in_place(|| {
            let problems = reload(config);
            let generation: u64 = config.truststores().map(|store| store.generation()).sum();
            if generation != checked_generation {
                checked_generation = generation;
                tracing::info!(
                    target: LOGGER, "a truststore or certificate revocation list has changed"
                );
                broker.security.sessions.recheck(CredentialKind::Certificate);
            }
            for problem in problems.difference(&reported) {
                tracing::warn!(
                    target: LOGGER,
                    problem,
                    "the previous truststore or revocation list stays in use"
                );
            }
            reported = problems;
        });
    }
}

/// Whether there is a revocation list, or a truststore file for the certificates of clients.
fn can_revoke_clients(config: &Config) -> bool {
    // Nodes are revoked through the metadata.
    let cluster_ca = config.secure.as_ref().map(SecureFiles::authority_certificate);
    let listeners = config.listener_security.values().chain([&config.http_security]);
    let mut files = listeners.filter_map(|it| it.truststore.as_ref()?.files().truststore.as_ref());
    files.any(|file| Some(file) != cluster_ca.as_ref())
        || config.truststores().any(|truststore| truststore.files().crl.is_some())
}

/// Reads the files that have changed. Returns what is wrong with any of them.
fn reload(config: &Config) -> BTreeSet<String> {
    let mut problems = BTreeSet::new();
    for truststore in config.truststores() {
        problems.extend(truststore.reload().err().map(|error| error.to_string()));
        if let Some(file) = &truststore.files().crl
            && truststore.has_stale_crl(SystemTime::now())
        {
            let file = file.display();
            problems.insert(format!("{file}: the list is past its next update; get a new one"));
        }
    }
    problems
}
