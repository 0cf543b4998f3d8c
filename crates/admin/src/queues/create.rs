//! Creates a queue from ordinary topics and settings, which are all that the cluster stores of it.
//!
//! An option replaces a setting, whereas a default only fills a gap. So a repetition completes an
//! interrupted creation, and keeps what an operator has changed since.

use std::collections::BTreeMap;

use milena_client::admin::{
    Admin, ConfigChange, ConfigEntry, ConfigResource, ConfigSource, NewTopic, Resource,
};
use milena_client::{ClientError, Refused};
use milena_cluster::configs::{broker_keys, elements, group_keys, topic_keys};
use milena_cluster::controller::features::SHARE_VERSION;
use milena_cluster::metadata::image::{MILENA_VERSION, NEWEST_LEVEL, OWN_FORMATS_LEVEL};
use milena_cluster::metadata::topic_names::check_name;
use milena_protocol::api::describe_producers::{
    DescribeProducersRequest, DescribeProducersTopicRequest,
};
use milena_protocol::api::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;
use milena_reports::format::duration::parse_duration;
use milena_reports::format::setting::remove_unit;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::start::check_nothing_skipped;
use crate::error::OperationError;
use crate::groups::reset::{self, ResetRequest};
use crate::groups::retry::retry_request;
use crate::groups::{self, SHARE};
use crate::offsets::{Position, Positions};
use crate::record_loss::can_delete_records;

/// What [`create`] needs.
pub const CREATE_PERMISSIONS: &str = "CREATE, DESCRIBE_CONFIGS and READ on the topic, CREATE, \
    DESCRIBE_CONFIGS and WRITE on the dead-letter topic, ALTER_CONFIGS and READ on the group, and \
    ALTER_CONFIGS on topics that exist";
/// With five attempts, a job outlasts an outage of 150 seconds.
const BACKOFF_MS: &str = "10000";
/// The room for the headers that a dead letter has in addition to those of its job.
const LETTER_HEADER_BYTES: i32 = 65_536;
/// No failure, because several instances of an application may create their queue at once.
const EXISTS: ErrorCode = ErrorCode::TOPIC_ALREADY_EXISTS;
const DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;

/// A queue. Durations have a unit, as in `30s` or `15m`.
#[derive(Clone, Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewQueue {
    /// The name of its topic. Dead letters go to `dlq.NAME`, unless the group names another topic.
    pub name: String,
    /// The share group of its workers; the queue's name by default.
    pub group: Option<String>,
    /// The number of partitions; the broker's default if not set.
    pub partitions: Option<i32>,
    /// The replication factor of the topics that are created.
    pub replication_factor: Option<i16>,
    /// `key` delivers the jobs of each key one at a time and in order; `none` by default.
    pub ordering: Option<String>,
    /// Allows delivery times up to this duration ahead.
    pub max_delay: Option<String>,
    /// The number of deliveries after which a job becomes a dead letter.
    pub attempts: Option<i32>,
    /// The duration for which a worker may hold a job without renewing its lock.
    pub lock: Option<String>,
    /// The wait after the first failure, which doubles with each further one; `10s` by default.
    pub backoff: Option<String>,
    /// Further settings of the topic.
    #[serde(default)]
    pub config: BTreeMap<String, String>,
    /// Return the changes without making them.
    #[serde(default)]
    pub validate_only: bool,
}

/// The parts of a queue, and what has changed.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct QueueSetup {
    pub topic: String,
    pub group: String,
    pub dead_letter_topic: String,
    /// Empty if the queue was already as requested.
    pub changes: Vec<QueueChange>,
}

/// A topic, a group or a setting that is added or updated.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct QueueChange {
    /// `add` or `update`.
    pub action: &'static str,
    pub description: String,
}

/// One request.
enum Step {
    Create(NewTopic),
    Configure(ConfigResource, Vec<ConfigChange>),
}

/// A setting's name and value, and whether it replaces a value that is set.
type Wanted = (String, String, bool);

/// What the dead-letter topic must match of the queue's topic.
#[derive(Default)]
struct JobLimits {
    max_bytes: Option<i32>,
    /// Its own `min.insync.replicas`.
    min_in_sync: Option<String>,
    /// Its replication factor, if it exists.
    replicas: Option<i16>,
}

#[derive(Default)]
struct Plan {
    steps: Vec<Step>,
    changes: Vec<QueueChange>,
}

/// Creates what is missing of a queue, and applies its options. It validates all changes first.
///
/// # Errors
/// When an option is invalid or contradicts what exists, or a request fails.
pub async fn create(admin: &Admin, queue: &NewQueue) -> Result<QueueSetup, OperationError> {
    let (topic, group) = (&queue.name, queue.group.as_ref().unwrap_or(&queue.name));
    check_name(topic).map_err(OperationError::Invalid)?;
    let current = admin.describe_group_configs(group).await?;
    let existing = groups::find(admin, group).await?.map(|found| found.group);
    let is_new_default_group = queue.group.is_none() && existing.is_none();
    if let Some(kind) = existing.as_ref().map(|it| it.kind).filter(|kind| *kind != SHARE) {
        let message = format!("{group} is a {kind} group; choose another group for the queue");
        return Err(OperationError::Invalid(message));
    }
    let letters = letter_topic(admin, topic, group, &current).await?;
    // The options are probably meant for the existing group, and a second one would get no workers.
    if is_new_default_group && let Some(other) = other_group(admin, group, &letters).await {
        return Err(OperationError::Invalid(format!(
            "queue {topic} has the share group {other}; name that group to change the queue, or \
             the group {group} to add a second one that also receives every job"
        )));
    }
    if let Some(existing) = &existing {
        let partitions = admin.share_group_partitions(group).await?;
        if partitions.keys().any(|it| it.0 == *topic) {
            check_nothing_skipped(admin, (existing, &current), topic).await?;
        } else if queue.group.is_none()
            && (!partitions.is_empty() || has_hidden_topics(admin, group).await?)
        {
            return Err(OperationError::Conflict(format!(
                "the share group {group} consumes other topics, and the queue would change its \
                 settings; choose another name or group, or name this group explicitly"
            )));
        }
    }
    let mut plan = Plan::default();
    let wanted = group_settings(admin, queue, &letters).await?;
    let settings = topic_settings(admin, queue, group).await?;
    let jobs = plan.add_topic(admin, queue, (topic, None), settings).await?;
    let sets_start = needs_start(admin, group, topic).await?;
    let added = plan.add_topic(admin, queue, (&letters, jobs.replicas), letter_settings(&jobs));
    added.await.map_err(|error| explain_letter_rule(error, &letters, "create", "--config"))?;
    plan.configure(ConfigResource::group(group), &format!("group {group}"), &current, wanted);
    if sets_start {
        check_read(admin, topic).await?;
        plan.note("add", format!("share group {group}, from the beginning of {topic}"));
    }
    // The topic comes last, so that a worker that waits for it finds all settings.
    plan.steps.reverse();
    let letter_resource = ConfigResource::from(&Resource::Topic(letters.clone()));
    for step in &plan.steps {
        step.send(admin, true).await.map_err(|error| match step {
            Step::Configure(resource, _) if *resource == letter_resource => {
                explain_letter_rule(error.into(), &letters, "alter", "--set")
            }
            _ => error.into(),
        })?;
    }
    if !queue.validate_only {
        let incomplete = |error| {
            OperationError::Incomplete(error, "create the queue again to complete it".to_owned())
        };
        for step in &plan.steps {
            step.send(admin, false).await.map_err(incomplete)?;
        }
        if plan.steps.iter().any(|step| matches!(step, Step::Create(new) if new.name == *topic)) {
            plan.fit_letters(admin, (topic, &letters), jobs.max_bytes).await.map_err(incomplete)?;
        }
        if sets_start {
            start_group(admin, group, topic).await.map_err(incomplete)?;
        }
    }
    let (topic, group) = (topic.clone(), group.clone());
    Ok(QueueSetup { topic, group, dead_letter_topic: letters, changes: plan.changes })
}

/// Names the next step if a namespace rejects the dead-letter topic. Dead letters are the only copy
/// of failed jobs, so only the user may decide that they expire.
fn explain_letter_rule(
    error: OperationError,
    letters: &str,
    verb: &str,
    option: &str,
) -> OperationError {
    let OperationError::Client(ClientError::Refused {
        refused: Refused { code: ErrorCode::POLICY_VIOLATION, message: Some(rule) },
        ..
    }) = &error
    else {
        return error;
    };
    let (rule, key) = (rule.trim_end_matches('.'), topic_keys::RETENTION_MS.name());
    let step = match rule.contains(&format!(" {key} must be")) {
        true => format!(
            "a queue keeps its dead letters forever by default; to let them expire, run `milena \
             topic {verb} {letters} {option} {key}=DURATION`"
        ),
        false => format!("{verb} that topic within the rules, or have them changed"),
    };
    OperationError::Invalid(format!(
        "the dead-letter topic {letters} is rejected: {rule}; {step}, then create the queue again"
    ))
}

/// Returns the dead-letter topic that the group names, or else one that the brokers accept.
async fn letter_topic(
    admin: &Admin,
    topic: &str,
    group: &str,
    current: &[ConfigEntry],
) -> Result<String, OperationError> {
    let key = broker_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX.name();
    let found = admin.config_details(&ConfigResource::group(group), Some(key)).await?;
    let prefix = found.first().and_then(|it| it.entry.value.as_deref()).unwrap_or_default();
    let setting = group_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME.name();
    match value(current, setting).filter(|named| !named.is_empty()) {
        Some(named) if named.starts_with(prefix) => Ok(named.to_owned()),
        Some(named) => Err(OperationError::Invalid(format!(
            "the brokers require a dead-letter topic that starts with {prefix}, but the group has \
             {named}; run `milena group config {group} --set {setting}={prefix}{topic}`"
        ))),
        None if "dlq.".starts_with(prefix) => Ok(format!("dlq.{topic}")),
        None => Ok(format!("{prefix}{topic}")),
    }
}

/// Whether a share group consumes topics that the caller may not describe.
async fn has_hidden_topics(admin: &Admin, group: &str) -> Result<bool, ClientError> {
    let groups =
        vec![DescribeShareGroupOffsetsRequestGroup { group_id: group.into(), topics: None }];
    let request = &DescribeShareGroupOffsetsRequest { groups, ..Default::default() };
    let read = || async move {
        let (_, coordinator) = admin.client().coordinator(group).await?;
        let Some(found) = coordinator.ask(request).await?.groups.pop() else { return Ok(false) };
        Refused::check(found.error_code, found.error_message.as_deref())
            .map_err(|refused| refused.of(format!("offsets of share group {group}")))?;
        Ok(found.has_hidden_topics)
    };
    retry_request(admin, read).await
}

/// Returns another share group with this dead-letter topic, as far as the caller can see one.
async fn other_group(admin: &Admin, group: &str, letters: &str) -> Option<String> {
    admin.describe_topic(letters).await.ok()?;
    let setting = group_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME.name();
    let listed = admin.list_groups().await.ok()?;
    for other in listed {
        if other.kind != SHARE || other.group == group {
            continue;
        }
        let settings = admin.describe_group_configs(&other.group).await.unwrap_or_default();
        if value(&settings, setting) == Some(letters) {
            return Some(other.group);
        }
    }
    None
}

fn value<'a>(settings: &'a [ConfigEntry], name: &str) -> Option<&'a str> {
    settings.iter().find(|entry| entry.name == name)?.value.as_deref()
}

fn required(name: &str, value: impl ToString) -> Wanted {
    (name.to_owned(), value.to_string(), true)
}

fn default(name: &str, value: &str) -> Wanted {
    (name.to_owned(), value.to_owned(), false)
}

fn duration(name: &str, text: Option<&str>) -> Result<Option<Wanted>, OperationError> {
    let Some(text) = text else { return Ok(None) };
    let invalid = || OperationError::Invalid(format!("{text:?} is not a duration such as 30s"));
    Ok(Some(required(name, parse_duration(text).ok_or_else(invalid)?.as_millis())))
}

async fn feature_level(admin: &Admin, name: &str) -> Result<Option<i16>, ClientError> {
    let connection = admin.client().any().await?;
    Ok(connection.features().iter().find(|it| it.name == name).and_then(|it| it.finalized))
}

async fn group_settings(
    admin: &Admin,
    queue: &NewQueue,
    letters: &str,
) -> Result<Vec<Wanted>, OperationError> {
    use group_keys as keys;
    if feature_level(admin, SHARE_VERSION).await? < Some(2) {
        let step = format!("run `milena cluster features upgrade {SHARE_VERSION}=2`");
        return Err(OperationError::Invalid(format!("a queue needs dead letters; {step}")));
    }
    let backoff = keys::MILENA_SHARE_RETRY_BACKOFF_MS.name();
    let headers = default(keys::MILENA_DEADLETTERQUEUE_COPY_HEADERS_ENABLE.name(), "true");
    let level = feature_level(admin, MILENA_VERSION).await?;
    let all = [
        Some(default(keys::SHARE_AUTO_OFFSET_RESET.name(), "earliest")),
        Some(default(keys::SHARE_ISOLATION_LEVEL.name(), "read_committed")),
        duration(backoff, queue.backoff.as_deref())?.or(Some(default(backoff, BACKOFF_MS))),
        Some(required(keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME.name(), letters)),
        Some(default(keys::ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE.name(), "true")),
        (level >= Some(OWN_FORMATS_LEVEL)).then_some(headers),
        queue.ordering.as_ref().map(|it| required(keys::MILENA_SHARE_ORDERING.name(), it)),
        queue.attempts.map(|it| required(keys::SHARE_DELIVERY_COUNT_LIMIT.name(), it)),
        duration(keys::SHARE_RECORD_LOCK_DURATION_MS.name(), queue.lock.as_deref())?,
    ];
    Ok(all.into_iter().flatten().collect())
}

async fn topic_settings(
    admin: &Admin,
    queue: &NewQueue,
    group: &str,
) -> Result<Vec<Wanted>, OperationError> {
    let max_delay = queue.max_delay.as_deref();
    let mut all = Vec::from_iter(duration(topic_keys::MILENA_SCHEDULE_MAX_MS.name(), max_delay)?);
    for (name, value) in &queue.config {
        all.push(required(name, remove_unit(name, value).map_err(OperationError::Invalid)?));
    }
    let (policy, groups) =
        (topic_keys::CLEANUP_POLICY.name(), topic_keys::MILENA_QUEUE_GROUPS.name());
    if !queue.config.contains_key(policy) {
        all.push(default(policy, "delete"));
    }
    if feature_level(admin, MILENA_VERSION).await? >= Some(NEWEST_LEVEL)
        && !queue.config.contains_key(groups)
    {
        if !elements(group).eq([group]) {
            let message = "the name of a queue's group cannot have a comma, or spaces around it";
            return Err(OperationError::Invalid(format!("{message}; choose another group")));
        }
        all.push(default(groups, group));
    }
    Ok(all)
}

/// Checks the `cleanup.policy` that the queue's topic has, or is asked to get.
fn check_uncompacted(topic: &str, policy: Option<&str>) -> Result<(), OperationError> {
    match elements(policy.unwrap_or_default()).any(|it| it == "compact") {
        true => Err(OperationError::Invalid(format!(
            "a queue cannot be compacted, because that would remove unfinished jobs; give topic \
             {topic} cleanup.policy=delete, or choose another topic"
        ))),
        false => Ok(()),
    }
}

fn letter_settings(jobs: &JobLimits) -> Vec<Wanted> {
    let mut all = vec![
        required(topic_keys::ERRORS_DEADLETTERQUEUE_GROUP_ENABLE.name(), true),
        default(topic_keys::RETENTION_MS.name(), "-1"),
        default(topic_keys::CLEANUP_POLICY.name(), "delete"),
    ];
    let min = topic_keys::MIN_INSYNC_REPLICAS.name();
    all.extend(jobs.min_in_sync.as_ref().map(|value| default(min, value)));
    let bytes = jobs.max_bytes.map(|bytes| bytes.saturating_add(LETTER_HEADER_BYTES));
    all.extend(bytes.map(|bytes| required(topic_keys::MAX_MESSAGE_BYTES.name(), bytes)));
    all
}

impl Plan {
    fn note(&mut self, action: &'static str, description: String) {
        self.changes.push(QueueChange { action, description });
    }

    /// Adds the queue's topic or its dead-letter topic. A new one gets at least `min_replicas`.
    async fn add_topic(
        &mut self,
        admin: &Admin,
        queue: &NewQueue,
        (name, min_replicas): (&str, Option<i16>),
        mut wanted: Vec<Wanted>,
    ) -> Result<JobLimits, OperationError> {
        let (is_for_jobs, size) = (name == queue.name, topic_keys::MAX_MESSAGE_BYTES.name());
        let (partitions, owner) =
            (queue.partitions.filter(|_| is_for_jobs), format!("topic {name}"));
        let bytes = |text: Option<&str>| text?.parse::<i32>().ok();
        let (min, policy) =
            (topic_keys::MIN_INSYNC_REPLICAS.name(), topic_keys::CLEANUP_POLICY.name());
        let new = |key: &str| wanted.iter().find(|it| it.0 == key).map(|it| it.1.clone());
        let (new_bytes, min_in_sync) = (bytes(new(size).as_deref()), new(min));
        check_uncompacted(name, new(policy).as_deref().filter(|_| is_for_jobs))?;
        let existing = match admin.describe_topic(name).await {
            Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
                let mut topic = NewTopic {
                    partitions: partitions.unwrap_or(-1),
                    replication_factor: queue.replication_factor.unwrap_or(-1),
                    configs: wanted.iter().map(|it| (it.0.clone(), it.1.clone())).collect(),
                    ..NewTopic::new(name)
                };
                let future = match admin.new_topic_configs(topic.clone()).await {
                    Err(error) if error.code() == Some(EXISTS) => Vec::new(),
                    // Without the topic's limit, the dead letter of a large job might not fit.
                    Ok(future) if future.is_empty() => {
                        return Err(denial(format!("the settings of {owner}")).into());
                    }
                    future => future?,
                };
                if let Some(least) = min_replicas.filter(|_| queue.replication_factor.is_none()) {
                    // An explicit factor would keep the topic from growing with the cluster.
                    let preview = admin.create_topics(std::slice::from_ref(&topic), true).await?;
                    if preview
                        .iter()
                        .any(|it| it.1.as_ref().is_ok_and(|it| it.replication_factor < least))
                    {
                        topic.replication_factor = least;
                    }
                }
                self.note("add", owner.clone());
                for (key, value, _) in wanted {
                    self.note("add", format!("setting of {owner}: {key} = {value}"));
                }
                self.steps.push(Step::Create(topic));
                return Ok(JobLimits {
                    max_bytes: bytes(value(&future, size)),
                    min_in_sync,
                    replicas: None,
                });
            }
            described => described?,
        };
        let count = existing.partitions.len();
        // A partition that is being reassigned has additional replicas.
        let replicas = existing.partitions.iter().map(|it| it.replicas.len()).min().unwrap_or(0);
        let factor = queue.replication_factor.filter(|_| is_for_jobs);
        let resource = Resource::Topic(name.to_owned());
        let current = admin.describe_configs(&resource, false).await?;
        check_uncompacted(name, value(&current, policy).filter(|_| is_for_jobs))?;
        let old_bytes = bytes(value(&current, size));
        let deletes = |it: &&Wanted| it.2 && can_delete_records(&current, &it.0, Some(&it.1));
        let conflict = match wanted.iter().find(deletes) {
            Some((key, value, _)) => Some(format!("{key}={value} can delete its records")),
            None => partitions
                .filter(|it| usize::try_from(*it) != Ok(count))
                .map(|other| format!("its number of partitions is {count}, not {other}"))
                .or_else(|| {
                    let other = factor.filter(|it| usize::try_from(*it) != Ok(replicas))?;
                    Some(format!("its replication factor is {replicas}, not {other}"))
                }),
        };
        if let Some(conflict) = conflict {
            let step = "change that with `milena topic alter`";
            return Err(OperationError::Invalid(format!("{owner} exists, and {conflict}; {step}")));
        }
        // A dead-letter topic may also serve a queue with larger jobs.
        wanted.retain(|it| is_for_jobs || it.0 != size || new_bytes > old_bytes);
        wanted.retain(|it| !can_delete_records(&current, &it.0, Some(&it.1)));
        self.add_group(&resource, &owner, &current, &mut wanted);
        self.configure(ConfigResource::from(&resource), &owner, &current, wanted);
        let own = current.iter().find(|it| it.name == min && it.source == ConfigSource::Topic);
        Ok(JobLimits {
            max_bytes: new_bytes.or(old_bytes),
            min_in_sync: min_in_sync.or_else(|| own?.value.clone()),
            replicas: i16::try_from(replicas).ok(),
        })
    }

    /// Appends the wanted group to those of an existing topic, to which others may add theirs now.
    fn add_group(
        &mut self,
        resource: &Resource,
        owner: &str,
        current: &[ConfigEntry],
        wanted: &mut Vec<Wanted>,
    ) {
        let key = topic_keys::MILENA_QUEUE_GROUPS.name();
        let Some(index) = wanted.iter().position(|it| it.0 == key && !it.2) else { return };
        let (name, group, _) = wanted.remove(index);
        if !elements(value(current, key).unwrap_or_default()).any(|it| it == group) {
            self.note("add", format!("setting of {owner}: {key} includes {group}"));
            let changes = vec![ConfigChange::Append(name, group)];
            self.steps.push(Step::Configure(ConfigResource::from(resource), changes));
        }
    }

    /// Raises the size limit of dead letters if the new topic's is higher than `predicted`, which a
    /// dedicated controller derives from its own default.
    async fn fit_letters(
        &mut self,
        admin: &Admin,
        (topic, letters): (&str, &str),
        predicted: Option<i32>,
    ) -> Result<(), ClientError> {
        let actual = size_limit(admin, topic).await?.filter(|it| Some(*it) > predicted);
        let Some(bytes) = actual.map(|it| it.saturating_add(LETTER_HEADER_BYTES)) else {
            return Ok(());
        };
        if size_limit(admin, letters).await? >= Some(bytes) {
            return Ok(());
        }
        let key = topic_keys::MAX_MESSAGE_BYTES.name();
        self.note("update", format!("setting of topic {letters}: {key} = {bytes}"));
        let changes = [ConfigChange::Set(key.to_owned(), bytes.to_string())];
        let resource = ConfigResource::from(&Resource::Topic(letters.to_owned()));
        admin.change_configs(&resource, &changes, false).await
    }

    fn configure(
        &mut self,
        resource: ConfigResource,
        owner: &str,
        current: &[ConfigEntry],
        wanted: Vec<Wanted>,
    ) {
        let is_own =
            |it: &&ConfigEntry| [ConfigSource::Topic, ConfigSource::GROUP].contains(&it.source);
        let mut changes = Vec::new();
        for (name, new, replaces) in wanted {
            let old = current.iter().filter(is_own).find(|it| it.name == name);
            let setting = format!("setting of {owner}: {name} = {new}");
            match old.and_then(|it| it.value.as_deref()) {
                Some(old) if old == new || !replaces => continue,
                Some(old) => self.note("update", format!("{setting} (was {old})")),
                None => self.note("add", setting),
            }
            changes.push(ConfigChange::Set(name, new));
        }
        if !changes.is_empty() {
            self.steps.push(Step::Configure(resource, changes));
        }
    }
}

impl Step {
    async fn send(&self, admin: &Admin, validate_only: bool) -> Result<(), ClientError> {
        let topic = match self {
            Self::Create(topic) => std::slice::from_ref(topic),
            Self::Configure(resource, changes) => {
                return admin.change_configs(resource, changes, validate_only).await;
            }
        };
        for (name, result) in admin.create_topics(topic, validate_only).await? {
            match result {
                Ok(_) | Err(Refused { code: EXISTS, .. }) => {}
                Err(refused) => return Err(refused.of(format!("topic {name}"))),
            }
        }
        Ok(())
    }
}

/// Returns the `max.message.bytes` of a topic that may just have been created.
async fn size_limit(admin: &Admin, topic: &str) -> Result<Option<i32>, ClientError> {
    let resource = Resource::Topic(topic.to_owned());
    let settings = retry_request(admin, || admin.describe_configs(&resource, false)).await?;
    Ok(value(&settings, topic_keys::MAX_MESSAGE_BYTES.name()).and_then(|it| it.parse().ok()))
}

/// Whether the group has no progress in the topic to keep, and no members that prevent a seek.
async fn needs_start(admin: &Admin, group: &str, topic: &str) -> Result<bool, ClientError> {
    let Some(found) = groups::find(admin, group).await? else { return Ok(true) };
    Ok(found.group.members.is_empty()
        && admin.share_group_partitions(group).await?.keys().all(|it| it.0 != topic))
}

/// Checks the permission on the topic that [`start_group`] needs, whose request has no dry run.
/// DescribeProducers needs the same one, whether or not the topic exists.
async fn check_read(admin: &Admin, topic: &str) -> Result<(), ClientError> {
    let partition_indexes = vec![PartitionIndex(0)];
    let topics = vec![DescribeProducersTopicRequest { name: topic.into(), partition_indexes }];
    let response = admin.client().ask_any(&DescribeProducersRequest { topics }).await?;
    match response.topics.iter().flat_map(|it| &it.partitions).any(|it| it.error_code == DENIED) {
        true => Err(denial(format!("reading {topic}"))),
        false => Ok(()),
    }
}

fn denial(what: String) -> ClientError {
    Refused { code: DENIED, message: None }.of(what)
}

/// Stores the start offsets, so that jobs count as lag and can be purged before any worker has run.
async fn start_group(admin: &Admin, group: &str, topic: &str) -> Result<(), ClientError> {
    let positions = &Positions::All(Position::Earliest);
    let request = ResetRequest { group, existing: None, is_share: true, topic, positions };
    let plan = retry_request(admin, || reset::plan(admin, request)).await?;
    // A worker that was faster has started at the beginning too, and must keep its progress.
    if !needs_start(admin, group, topic).await? {
        return Ok(());
    }
    match plan.apply(admin).await {
        Err(error) if error.code() == Some(ErrorCode::NON_EMPTY_GROUP) => Ok(()),
        applied => applied,
    }
}
