//! The workload `schemas`: clients that register, delete and read schemas through all brokers.
//!
//! | Option | Meaning |
//! | --- | --- |
//! | `writers=4`, `pause-ms=100` | the clients, and the longest pause between their changes |
//! | `compact` | compacts `_schemas` constantly, and finally kills all nodes without the highest id |
//! | `tombstone-ms=120000` | with `compact`; it must outlast every fault, as for any such topic |

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use milena_seeds::Rng;

use super::contract::{Workload, WorkloadContext};
use super::threads::{ClientThreads, pause};
use crate::cluster::access::ClusterAccess;
use crate::cluster::needs::ClusterNeeds;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::history::schemas::{self, SchemaAction, SchemaOperation, SchemaOutcome};
use crate::report::verdict::Verdict;
use crate::retry::retry;
use crate::services::recorder::ServiceRecorder;
use crate::services::schema_client::{RegistryNodes, SchemaClient, TOPIC_PREFIX, field_name};
use crate::spec::Spec;

const TOPIC: &str = "_schemas";
/// Short timeouts move writers off a frozen node, and long ones see what it does when it resumes.
const WRITER_TIMEOUTS_MS: [u64; 3] = [250, 1_000, 5_000];
/// In a soak, later steps delete what they register, so that growing memory is a leak.
const GROWING_STEPS_OF_A_SOAK: u64 = 100;
const AUDIT_TIMEOUT: Duration = Duration::from_secs(10);

struct SchemaWorkload {
    writer_count: usize,
    pause_ms: u64,
    compacts: bool,
    tombstone_ms: u64,
    history: Arc<ServiceRecorder<SchemaOperation>>,
    threads: ClientThreads,
}

#[derive(Clone)]
struct Listeners {
    user: ClusterAccess,
    urls: Vec<String>,
}

pub fn create(spec: &mut Spec) -> RunResult<Box<dyn Workload>> {
    Ok(Box::new(SchemaWorkload {
        writer_count: spec.take("writers", 4)?,
        pause_ms: spec.take("pause-ms", 100)?,
        compacts: spec.take("compact", false)?,
        tombstone_ms: spec.take("tombstone-ms", 120_000)?,
        history: Arc::default(),
        threads: ClientThreads::default(),
    }))
}

impl Workload for SchemaWorkload {
    fn declare(&self, needs: &mut ClusterNeeds) {
        needs.registry = true;
        needs.settings.extend(self.compacts.then(|| "log.cleaner.backoff.ms=100".to_owned()));
    }

    fn start(&mut self, context: &WorkloadContext) -> RunResult {
        let listeners = Listeners::new(&context.cluster, context.cluster.registry_urls())?;
        self.register_one(context, &listeners)?;
        if self.compacts {
            let line = format!(
                "topic alter {TOPIC} --set segment.ms=300 --set min.cleanable.dirty.ratio=0 \
                 --set file.delete.delay.ms=100 --set delete.retention.ms={}",
                self.tombstone_ms
            );
            context.cluster.administer(&line.split(' ').collect::<Vec<_>>())?;
        }
        let growing_steps = context.retention.map_or(u64::MAX, |_| GROWING_STEPS_OF_A_SOAK);
        let pause_ms = self.pause_ms * u64::from(context.slowdown);
        let mut seeds = Rng::new(context.seed);
        for _ in 0..self.writer_count {
            let (mut client, runtime) =
                (self.client(&listeners, seeds.draw()), context.runtime.clone());
            client.timeouts = WRITER_TIMEOUTS_MS.map(Duration::from_millis).into();
            self.threads.spawn(move |is_over| {
                while pause(Duration::from_millis(client.random.below(pause_ms + 1)), is_over) {
                    runtime.block_on(client.step(growing_steps));
                }
                Ok(())
            });
        }
        Ok(())
    }

    fn progress(&self) -> u64 {
        // A shared schema may exist already, and then needs no write.
        let is_own = |it: &SchemaOperation| !it.entry.schema.is_multiple_of(2);
        self.history
            .progress(|it| it.action == SchemaAction::Register && it.id.is_some() && is_own(it))
    }

    fn events(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("schemas read", self.successes(SchemaAction::ById)),
            ("schemas deleted", self.successes(SchemaAction::HardDelete)),
        ]
    }

    fn stop(&mut self) -> RunResult {
        self.threads.stop()
    }

    fn finish(
        &mut self,
        context: &WorkloadContext,
        deployment: &mut Deployment,
    ) -> RunResult<Verdict> {
        let ended = self.read_finally(context, deployment);
        self.history.save(&context.directory.join("schemas.txt"))?;
        let mut violations = schemas::violations(&self.history.events.lock());
        violations.extend(ended.err().map(|error| error.to_string()));
        let counts = SchemaAction::ALL.map(|action| (action, self.successes(action)));
        let missing = counts.iter().filter(|(_, count)| *count == 0);
        violations.extend(missing.map(|(action, _)| format!("no {action:?} has succeeded")));
        let counts = counts.map(|(action, count)| format!("{count} {action:?}")).join(", ");
        let unknown = self.history.count(|it| it.outcome == SchemaOutcome::Unknown);
        Ok(Verdict { summary: format!("{counts}, {unknown} without a result"), violations })
    }
}

impl SchemaWorkload {
    fn client(&self, listeners: &Listeners, seed: u64) -> SchemaClient<Listeners> {
        let (nodes, history) = (listeners.clone(), Arc::clone(&self.history));
        SchemaClient { nodes, timeouts: vec![AUDIT_TIMEOUT], random: Rng::new(seed), history }
    }

    fn successes(&self, action: SchemaAction) -> u64 {
        self.history.count(|it| it.action == action && it.outcome == SchemaOutcome::Ok)
    }

    /// Registers a new schema, and leaves it soft-deleted.
    fn register_one(&self, context: &WorkloadContext, listeners: &Listeners) -> RunResult<u64> {
        let mut client = self.client(listeners, context.seed);
        insist("register a schema", || {
            context.runtime.block_on(client.register_and_delete(client.new_entry(), false))
        })
    }

    fn read_finally(&self, context: &WorkloadContext, deployment: &mut Deployment) -> RunResult {
        let is_secure = context.cluster.credentials().is_some();
        let brokers = deployment.members.nodes().iter().filter(|node| node.is_broker);
        let urls = brokers.map(|node| node.url(node.registry_port, is_secure)).collect();
        let listeners = Listeners::new(&context.cluster, urls)?;
        self.audit(context, &listeners)?;
        if !self.compacts {
            return Ok(());
        }
        self.compact_highest_id_away(context, &listeners)?;
        deployment.node_ids().into_iter().try_for_each(|id| deployment.kill(id))?;
        deployment.start_missing()?;
        self.register_one(context, &listeners)?;
        retry("pass the health check", || Ok(deployment.check_health()?))?;
        self.audit(context, &listeners)
    }

    fn audit(&self, context: &WorkloadContext, listeners: &Listeners) -> RunResult {
        let start = |node: usize| {
            let (mut client, runtime) = (self.client(listeners, 0), context.runtime.clone());
            std::thread::spawn(move || runtime.block_on(client.audit(node, &SchemaAction::ALL)))
        };
        let auditors: Vec<_> = (0..listeners.urls.len()).map(start).collect();
        for (auditor, url) in auditors.into_iter().zip(&listeners.urls) {
            if !matches!(auditor.join(), Ok(Some(()))) {
                return Err(format!("the registry at {url} does not respond").into());
            }
        }
        Ok(())
    }

    fn compact_highest_id_away(
        &self,
        context: &WorkloadContext,
        listeners: &Listeners,
    ) -> RunResult {
        let (mut client, runtime) = (self.client(listeners, context.seed), &context.runtime);
        let field = insist("delete a schema", || {
            let entry = client.new_entry();
            runtime.block_on(client.register_and_delete(entry, true))?;
            Some(field_name(entry.schema))
        })?;
        let url = format!("{}/config", listeners.urls[0]);
        let mut levels = ["FULL", "BACKWARD"].into_iter().cycle();
        insist("compact the highest id away", || {
            // The cleaner spares the last record of a pass.
            let body = format!(r#"{{"compatibility":"{}"}}"#, levels.next()?);
            runtime.block_on(context.cluster.http("PUT", &url, &body)).ok()?;
            (!is_stored(&context.cluster, &field)?).then_some(())
        })
    }
}

impl Listeners {
    /// Their user has only the permissions that the manual names for its requests.
    fn new(cluster: &ClusterAccess, urls: Vec<String>) -> RunResult<Self> {
        let acl = format!("describe write delete --topic {TOPIC_PREFIX} --prefixed");
        Ok(Self { user: cluster.user("schemas", &[&acl])?, urls })
    }
}

impl RegistryNodes for Listeners {
    fn count(&self) -> usize {
        self.urls.len()
    }

    async fn request(
        &self,
        node: usize,
        method: &str,
        target: &str,
        body: &str,
    ) -> Option<(u16, String)> {
        self.user.http(method, &format!("{}{target}", self.urls[node]), body).await.ok()
    }
}

/// Returns whether any replica's segments contain a text, or `None` if they cannot be read now.
fn is_stored(cluster: &ClusterAccess, text: &str) -> Option<bool> {
    let logs = cluster.data_directories().into_iter().map(|it| it.join(format!("{TOPIC}-0")));
    let files = logs.flat_map(fs::read_dir).flatten().flatten().map(|entry| entry.path());
    let mut found = None;
    for segment in files.filter(|path| path.extension().is_some_and(|it| it == "log")) {
        found = found.max(Some(String::from_utf8_lossy(&fs::read(segment).ok()?).contains(text)));
    }
    found
}

fn insist<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> RunResult<T> {
    retry(what, || Ok(attempt().ok_or("every attempt fails")?))
}
