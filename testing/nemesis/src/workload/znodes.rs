//! The workload `znodes`: ZooKeeper clients that compare-and-set, watch, and compete for a lock.
//!
//! | Option | Meaning |
//! | --- | --- |
//! | `pause-ms=25` | the longest pause between a client's requests |
//! | `keep-sessions` | no session may expire; for faults that leave the clients a way to a server |

use std::sync::Arc;
use std::sync::atomic::Ordering;

use milena_client::security::Security;
use milena_seeds::Rng;

use super::contract::{Workload, WorkloadContext};
use super::threads::ClientThreads;
use crate::cluster::access::ClusterAccess;
use crate::cluster::needs::ClusterNeeds;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::history::znodes::{self, AccessOutcome, RegisterAccess, ZnodeEvent};
use crate::report::verdict::Verdict;
use crate::retry::retry;
use crate::services::recorder::ServiceRecorder;
use crate::services::znode_client::{ZnodeClient, ZnodeOptions};
use crate::spec::Spec;

/// Long faults outlast it, so that a deposed leader could keep a session alive.
const SESSION_TIMEOUT_MS: i32 = 10_000;

struct ZnodeWorkload {
    pause_ms: u64,
    keeps_sessions: bool,
    history: Arc<ServiceRecorder<ZnodeEvent>>,
    threads: ClientThreads,
}

#[derive(Clone, Copy)]
enum Role {
    Writer,
    Watcher,
    LockHolder,
}

pub fn create(spec: &mut Spec) -> RunResult<Box<dyn Workload>> {
    Ok(Box::new(ZnodeWorkload {
        pause_ms: spec.take("pause-ms", 25)?,
        keeps_sessions: spec.take("keep-sessions", false)?,
        history: Arc::default(),
        threads: ClientThreads::default(),
    }))
}

impl Workload for ZnodeWorkload {
    fn declare(&self, needs: &mut ClusterNeeds) {
        needs.zookeeper = true;
        // Faults must also hit snapshots.
        needs.settings.push("milena.zookeeper.snapshot.threshold.bytes=16384".to_owned());
    }

    fn start(&mut self, context: &WorkloadContext) -> RunResult {
        use Role::{LockHolder, Watcher, Writer};
        self.insist(context, "create the register", async |it| it.create_register().await)?;
        let mut seeds = Rng::new(context.seed);
        for role in [Writer, Writer, Writer, Watcher, Watcher, LockHolder, LockHolder] {
            let (options, random) = (self.options(context)?, seeds.fork());
            let runtime = context.runtime.clone();
            self.threads.spawn(move |is_over| {
                let mut client = ZnodeClient::new(options, random);
                while !is_over.load(Ordering::Relaxed) {
                    runtime.block_on(role.step(&mut client));
                }
                Ok(())
            });
        }
        Ok(())
    }

    fn progress(&self) -> u64 {
        self.history.progress(is_write)
    }

    fn events(&self) -> Vec<(&'static str, u64)> {
        let is_notified = |it: &_| matches!(it, ZnodeEvent::WatchedRead { was_notified: true, .. });
        vec![
            ("znode writes", self.history.count(is_write)),
            ("watch events", self.history.count(is_notified)),
            ("lock tenures", self.history.count(|it| matches!(it, ZnodeEvent::Tenure { .. }))),
        ]
    }

    fn stop(&mut self) -> RunResult {
        self.threads.stop()
    }

    fn finish(&mut self, context: &WorkloadContext, _: &mut Deployment) -> RunResult<Verdict> {
        let events = self.events();
        // The lock is free once every abandoned session has expired.
        let ended = self.insist(context, "read the register and take the lock", async |client| {
            client.read().await?;
            client.hold_lock().await
        });
        self.history.save(&context.directory.join("znodes.txt"))?;
        let mut violations = znodes::violations(&self.history.events.lock(), self.keeps_sessions);
        violations.extend(ended.err().map(|error| error.to_string()));
        violations.extend(events.iter().filter(|it| it.1 == 0).map(|it| format!("no {}", it.0)));
        let counts: Vec<_> = events.iter().map(|(name, count)| format!("{count} {name}")).collect();
        let expiries = self.history.count(|it| matches!(it, ZnodeEvent::Expiry { .. }));
        let summary = format!("{}, {expiries} expired sessions", counts.join(", "));
        Ok(Verdict { summary, violations })
    }
}

impl ZnodeWorkload {
    fn options(&self, context: &WorkloadContext) -> RunResult<ZnodeOptions> {
        Ok(ZnodeOptions {
            servers: context.cluster.zookeeper_addresses(),
            security: security(&context.cluster)?,
            session_timeout_ms: SESSION_TIMEOUT_MS,
            max_pause_ms: self.pause_ms * u64::from(context.slowdown),
            history: Arc::clone(&self.history),
        })
    }

    /// Repeats a step of a new client until it succeeds.
    fn insist(
        &self,
        context: &WorkloadContext,
        what: &str,
        step: impl AsyncFn(&mut ZnodeClient) -> Option<()>,
    ) -> RunResult {
        let mut client = ZnodeClient::new(self.options(context)?, Rng::new(context.seed));
        retry(what, || {
            Ok(context.runtime.block_on(step(&mut client)).ok_or("every attempt fails")?)
        })
    }
}

impl Role {
    async fn step(self, client: &mut ZnodeClient) -> Option<()> {
        client.pause().await;
        match self {
            Self::Writer => client.compare_and_set().await.map(drop),
            Self::Watcher => client.watch().await,
            Self::LockHolder => client.hold_lock().await,
        }
    }
}

fn is_write(event: &ZnodeEvent) -> bool {
    matches!(event, ZnodeEvent::Access(RegisterAccess { outcome: AccessOutcome::Written(_), .. }))
}

/// The listener of a secure cluster requires a client certificate, and no Kafka user.
fn security(cluster: &ClusterAccess) -> RunResult<Security> {
    let Some((identity, credentials)) = cluster.zookeeper_identity().zip(cluster.credentials())
    else {
        return Ok(Security::default());
    };
    let properties = [
        ("security.protocol", "SSL".to_owned()),
        ("ssl.truststore.location", credentials.ca_file.display().to_string()),
        ("ssl.keystore.type", "PEM".to_owned()),
        ("ssl.keystore.key", std::fs::read_to_string(&identity.key)?),
        ("ssl.keystore.certificate.chain", std::fs::read_to_string(&identity.certificate)?),
    ];
    Ok(Security::from_properties(&properties.map(|(key, value)| (key.to_owned(), value)).into())?)
}
