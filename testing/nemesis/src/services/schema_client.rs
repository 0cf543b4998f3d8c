//! A client that registers, deletes and reads schemas, and neither caches nor repeats a write.
//!
//! A step returns `None` after an unacknowledged write, on which nothing more can be built. Clients
//! share the subjects and schemas with even numbers, and never delete those subjects.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use milena_seeds::Rng;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::recorder::ServiceRecorder;
use crate::history::schemas::SchemaAction::{
    self, ById, ByVersion, HardDelete, Lookup, LookupDeleted, Register, SoftDelete,
};
use crate::history::schemas::{SchemaEntry, SchemaOperation, SchemaOutcome};

/// The prefix of the topics to which the subjects belong.
pub const TOPIC_PREFIX: &str = "schemas-";
/// So many consecutive steps, of any clients, race for one schema.
const STEPS_PER_SHARED_SCHEMA: u64 = 8;
/// A longer audit reads only a sample of the deleted subjects.
const MAX_FULL_AUDIT_READS: u64 = 5_000;
const AUDIT_ATTEMPTS: usize = 150;
const AUDIT_BACKOFF: Duration = Duration::from_millis(200);

/// The nodes that a client can call.
pub trait RegistryNodes {
    fn count(&self) -> usize;

    /// Sends a request of the REST API once. Returns the response's status and body.
    fn request(
        &self,
        node: usize,
        method: &str,
        target: &str,
        body: &str,
    ) -> impl Future<Output = Option<(u16, String)>>;
}

pub struct SchemaClient<Nodes> {
    pub nodes: Nodes,
    /// Each request draws one.
    pub timeouts: Vec<Duration>,
    pub random: Rng,
    pub history: Arc<ServiceRecorder<SchemaOperation>>,
}

impl<Nodes: RegistryNodes> SchemaClient<Nodes> {
    /// Makes a random change, and returns an id that it has registered. The registry grows only
    /// during the first `growing_steps` steps of all clients.
    pub async fn step(&mut self, growing_steps: u64) -> Option<u64> {
        self.read_earlier_registration().await;
        let own = self.new_entry();
        let step = own.schema / 2;
        let round = step / STEPS_PER_SHARED_SCHEMA;
        let subject = round / 2 * 4 + self.random.below(2) * 2;
        let shared = SchemaEntry { subject, schema: round * 2 };
        let is_permanent = self.random.chance(600);
        match self.random.below(8) {
            _ if step > growing_steps => self.register_and_delete(own, true).await,
            0..3 => self.register(shared).await?.id,
            3..5 => self.register(SchemaEntry { subject, ..own }).await?.id,
            5 => {
                self.register(shared).await?;
                let entry = SchemaEntry { schema: shared.schema, ..own };
                self.register_and_delete(entry, is_permanent).await
            }
            _ => self.register_and_delete(own, is_permanent).await,
        }
    }

    /// Returns a subject and a schema that no client has used.
    pub fn new_entry(&self) -> SchemaEntry {
        let number = self.history.unique_number() * 2 + 1;
        SchemaEntry { subject: number, schema: number }
    }

    /// Registers, and reads the result on another node. Adds the version, if that read succeeds.
    pub async fn register(&mut self, entry: SchemaEntry) -> Option<SchemaOperation> {
        let written = self.write(Register, entry, None).await?;
        let count = self.nodes.count();
        let other = (written.node + 1 + self.random.index(count.max(2) - 1)) % count;
        // The first read is the one that a lagging node would get wrong.
        if self.random.one_in(2) {
            self.perform(other, ById, entry, written.id).await;
        }
        let version = self.perform(other, Lookup, entry, None).await.version;
        if version.is_some() && self.random.one_in(3) {
            let is_shared = entry.subject.is_multiple_of(2);
            self.perform(other, ByVersion, entry, version.filter(|_| is_shared)).await;
        }
        Some(SchemaOperation { version, ..written })
    }

    /// Takes a new subject through soft deletes, and returns the schema's id.
    pub async fn register_and_delete(
        &mut self,
        entry: SchemaEntry,
        is_permanent: bool,
    ) -> Option<u64> {
        let (mut id, mut version) = (None, None);
        for _ in 0..=self.random.below(2) {
            let written = self.register(entry).await?;
            (id, version) = (written.id, written.version.filter(|_| self.random.one_in(2)));
            self.write(SoftDelete, entry, version).await?;
            self.perform_anywhere(Lookup, entry, None).await;
        }
        if is_permanent {
            self.write(HardDelete, entry, version.filter(|it| *it == 1)).await?;
            self.perform_anywhere(LookupDeleted, entry, None).await;
        }
        id
    }

    /// Reads on one node what any client has tried to register. Fails if it does not respond.
    pub async fn audit(&mut self, node: usize, actions: &[SchemaAction]) -> Option<()> {
        let mut reads = BTreeSet::new();
        for write in self.history.events.lock().iter() {
            if write.action == Register {
                reads.insert((Lookup, write.entry, None));
                reads.extend(write.id.map(|id| (ById, write.entry, Some(id))));
            } else if write.action == SoftDelete {
                reads.insert((LookupDeleted, write.entry, None));
            }
        }
        reads.retain(|(action, ..)| actions.contains(action));
        let stride = reads.len() as u64 / MAX_FULL_AUDIT_READS + 1;
        reads.retain(|read| read.1.subject.is_multiple_of(2) || self.random.one_in(stride));
        let mut attempts = 0..AUDIT_ATTEMPTS;
        for (action, entry, id) in reads {
            while self.perform(node, action, entry, id).await.outcome == SchemaOutcome::Unknown {
                attempts.next()?;
                sleep(AUDIT_BACKOFF).await;
            }
        }
        Some(())
    }

    /// Reads the latest id, which another node may have acknowledged a moment ago, or an old one.
    async fn read_earlier_registration(&mut self) -> Option<SchemaOperation> {
        let written = {
            let events = self.history.events.lock();
            let age = if self.random.one_in(3) { self.random.index(events.len() + 1) } else { 0 };
            events
                .iter()
                .rev()
                .skip(age)
                .find(|it| it.action == Register && it.id.is_some())?
                .clone()
        };
        Some(self.perform_anywhere(ById, written.entry, written.id).await)
    }

    async fn write(
        &mut self,
        action: SchemaAction,
        entry: SchemaEntry,
        version: Option<u64>,
    ) -> Option<SchemaOperation> {
        let operation = self.perform_anywhere(action, entry, version).await;
        (operation.outcome == SchemaOutcome::Ok).then_some(operation)
    }

    async fn perform_anywhere(
        &mut self,
        action: SchemaAction,
        entry: SchemaEntry,
        number: Option<u64>,
    ) -> SchemaOperation {
        let node = self.random.index(self.nodes.count());
        self.perform(node, action, entry, number).await
    }

    /// Sends one request, and records it. `number` is the id or the version in its path.
    async fn perform(
        &mut self,
        node: usize,
        action: SchemaAction,
        entry: SchemaEntry,
        number: Option<u64>,
    ) -> SchemaOperation {
        let mut operation = SchemaOperation {
            action,
            entry,
            outcome: SchemaOutcome::Unknown,
            id: number.filter(|_| action == ById),
            version: None,
            node,
            invoked_at: self.history.now(),
            completed_at: Duration::MAX,
        };
        // A simulated client dies with its node, so the attempt is recorded first.
        let index = self.history.record(operation.clone());
        let (method, target) = route(action, entry.subject, number);
        let body = (method == "POST").then(|| json!({ "schema": text(entry.schema) }).to_string());
        let limit = self.timeouts[self.random.index(self.timeouts.len())];
        let request = self.nodes.request(node, method, &target, body.as_deref().unwrap_or(""));
        if let Ok(Some((status, body))) = timeout(limit, request).await {
            complete(&mut operation, status, &body);
        }
        operation.completed_at = self.history.now();
        self.history.events.lock()[index] = operation.clone();
        operation
    }
}

/// Returns the name of a schema's only field, which no other schema's text contains.
pub fn field_name(schema: u64) -> String {
    format!("field_{schema}_")
}

/// All of these records are compatible with each other.
fn text(schema: u64) -> String {
    let field = format!(r#"{{"name":"{}","type":"int","default":0}}"#, field_name(schema));
    format!(r#"{{"type":"record","name":"Event","fields":[{field}]}}"#)
}

fn route(action: SchemaAction, subject: u64, number: Option<u64>) -> (&'static str, String) {
    let version = number.map(|it| format!("/versions/{it}")).unwrap_or_default();
    let path = format!("/subjects/{TOPIC_PREFIX}{subject}-value{version}");
    match (action, number) {
        (Register, _) => ("POST", format!("{path}/versions")),
        (SoftDelete, _) => ("DELETE", path),
        (HardDelete, _) => ("DELETE", format!("{path}?permanent=true")),
        (Lookup, _) => ("POST", path),
        (LookupDeleted, _) => ("POST", format!("{path}?deleted=true")),
        (ById, Some(id)) => ("GET", format!("/schemas/ids/{id}")),
        (ByVersion, Some(_)) => ("GET", path),
        (ByVersion | ById, None) => ("GET", format!("{path}/versions/latest")),
    }
}

fn complete(operation: &mut SchemaOperation, status: u16, body: &str) {
    let response: Value = serde_json::from_str(body).unwrap_or_default();
    let is_read = operation.action.is_read();
    operation.outcome = match status {
        200 if !is_read || response["schema"] == text(operation.entry.schema) => SchemaOutcome::Ok,
        404 if is_read => SchemaOutcome::Absent,
        408 | 429 | 500.. => SchemaOutcome::Unknown,
        _ => SchemaOutcome::Unexpected(format!("{status} {body}")),
    };
    // A response by id may describe another subject that has the schema.
    if operation.action != ById {
        (operation.id, operation.version) = (response["id"].as_u64(), response["version"].as_u64());
    }
}
