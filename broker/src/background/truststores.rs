//! Reloads truststores and revocation lists, and ends the sessions of clients that they reject.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::broker::Broker;
use crate::config::Config;
use crate::security::CredentialKind;
use crate::system::blocking::run_blocking_in_place;

/// How often the files are checked for changes.
const INTERVAL: Duration = Duration::from_secs(10);
/// The same with a revocation list, whose changes have to take effect within a second.
const CRL_INTERVAL: Duration = Duration::from_millis(500);

/// Watches the files of all truststores. Returns at once on a node without any.
pub async fn watch_truststores(broker: Arc<Broker>) {
    let config = &broker.config;
    if config.truststores().next().is_none() {
        return;
    }
    let has_crl = config.truststores().any(|truststore| truststore.files().crl.is_some());
    let (mut checked_generation, mut reported) = (0, BTreeSet::new());
    loop {
        tokio::time::sleep(if has_crl { CRL_INTERVAL } else { INTERVAL }).await;
        run_blocking_in_place(|| {
            let problems = reload(config);
            let generation: u64 = config.truststores().map(|store| store.generation()).sum();
            if generation != checked_generation {
                checked_generation = generation;
                tracing::info!("a truststore or certificate revocation list has changed");
                broker.users.recheck(CredentialKind::Certificate);
            }
            for problem in problems.difference(&reported) {
                tracing::warn!(problem, "the previous truststore or revocation list stays in use");
            }
            reported = problems;
        });
    }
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
