//! Fault rules: their validation, and which of them a request hits.

use milena_base::spelling::nearest;
use milena_cluster::metadata::topic_names::check_name;
use milena_protocol::api::ApiKey;
use milena_protocol::error_code::ErrorCode;
use serde::{Deserialize, Serialize};

use super::node_channel::{Fault, PartitionSelector, RequestSummary, Verdict};

/// The values of [`FaultRule::action`].
pub const ACTIONS: [&str; 4] = ["error", "delay", "disconnect", "drop-response"];
/// The fields of a rule that only some APIs take.
const API_FIELDS: [(ApiKey, &[&str]); 20] = [
    (ApiKey::Produce, &["error", "topic"]),
    (ApiKey::Fetch, &["error", "topic"]),
    (ApiKey::ListOffsets, &["error", "topic"]),
    (ApiKey::Metadata, &["error", "topic"]),
    (ApiKey::OffsetCommit, &["error", "topic", "group"]),
    (ApiKey::TxnOffsetCommit, &["error", "topic", "group"]),
    (ApiKey::ShareFetch, &["error", "topic", "group"]),
    (ApiKey::ShareAcknowledge, &["error", "topic", "group"]),
    (ApiKey::FindCoordinator, &["error", "group"]),
    (ApiKey::OffsetFetch, &["error", "group"]),
    (ApiKey::LeaveGroup, &["error", "group"]),
    (ApiKey::ShareGroupHeartbeat, &["error", "group"]),
    (ApiKey::StreamsGroupHeartbeat, &["error", "group"]),
    (ApiKey::JoinGroup, &["error", "group"]),
    (ApiKey::SyncGroup, &["error", "group"]),
    (ApiKey::Heartbeat, &["error", "group"]),
    (ApiKey::ConsumerGroupHeartbeat, &["error", "group"]),
    (ApiKey::AddOffsetsToTxn, &["error", "group"]),
    (ApiKey::InitProducerId, &["error"]),
    (ApiKey::EndTxn, &["error"]),
];
const MAX_RULES: usize = 1000;
const MAX_DELAY_MS: u64 = 600_000;

/// A rule as a user writes it. A request must match all selectors that are present.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct FaultRule {
    /// The name of a Kafka API, such as `Produce`.
    pub api: String,
    /// One of [`ACTIONS`].
    pub action: String,
    /// The name of an error code, for the action `error`.
    pub error: Option<String>,
    /// For the action `delay`.
    pub delay_ms: Option<u64>,
    pub topic: Option<String>,
    /// The index of a partition of `topic`.
    pub partition: Option<i32>,
    pub group: Option<String>,
    pub client_id: Option<String>,
    pub node: Option<i32>,
    /// The maximum number of hits; none for a rule that applies until it is removed.
    pub count: Option<u64>,
}

impl FaultRule {
    fn partitions(&self) -> PartitionSelector {
        PartitionSelector { topic: self.topic.clone(), index: self.partition }
    }
}

/// A rule that has been added.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct RuleReport {
    pub id: u64,
    #[serde(flatten)]
    pub rule: FaultRule,
    /// The number of requests to which it has applied.
    pub hits: u64,
}

impl RuleReport {
    /// Formats the id, the API, the selectors, the action and the hits for a table.
    pub fn cells(&self) -> [String; 5] {
        let Self { id, rule, hits } = self;
        let node = rule.node.map(|node| node.to_string());
        let partition = rule.partition.map(|index| index.to_string());
        let selectors = [
            ("topic", &rule.topic),
            ("partition", &partition),
            ("group", &rule.group),
            ("client", &rule.client_id),
            ("node", &node),
        ];
        let selectors =
            selectors.iter().filter_map(|(name, it)| Some(format!("{name} {}", it.as_ref()?)));
        let selectors = selectors.reduce(|all, next| format!("{all}, {next}"));
        let action = match (&rule.error, rule.delay_ms) {
            (Some(error), _) => format!("error {error}"),
            (_, Some(ms)) => format!("delay {ms} ms"),
            _ => rule.action.clone(),
        };
        let hits =
            rule.count.map_or_else(|| hits.to_string(), |count| format!("{hits} of {count}"));
        [id.to_string(), rule.api.clone(), selectors.unwrap_or("all".to_owned()), action, hits]
    }
}

/// Why a rule was rejected.
#[derive(Debug)]
pub struct InvalidRule {
    /// The field of [`FaultRule`] to correct.
    pub field: &'static str,
    pub message: String,
}

/// The rules of a cluster, oldest first.
#[derive(Debug, Default)]
pub struct FaultRules {
    rules: Vec<ValidRule>,
    last_id: u64,
}

#[derive(Debug)]
struct ValidRule {
    api: ApiKey,
    fault: Fault,
    report: RuleReport,
}

impl FaultRules {
    /// Adds a rule for a cluster whose nodes have the ids from 1 to `node_count`.
    ///
    /// # Errors
    /// When the rule is incomplete or could never apply, or there are too many.
    pub fn add(&mut self, rule: FaultRule, node_count: usize) -> Result<RuleReport, InvalidRule> {
        let api = parse_api(&rule.api)?;
        let fault = parse_fault(&rule, api, self.last_id + 1)?;
        check_selectors(&rule, api, node_count)?;
        if self.rules.len() >= MAX_RULES {
            return invalid("api", format!("there are already {MAX_RULES} rules; remove some"));
        }
        self.last_id += 1;
        let report = RuleReport { id: self.last_id, rule, hits: 0 };
        self.rules.push(ValidRule { api, fault, report: report.clone() });
        Ok(report)
    }

    /// Returns all rules, including those that have reached their count.
    pub fn reports(&self) -> Vec<RuleReport> {
        self.rules.iter().map(|it| it.report.clone()).collect()
    }

    pub fn contains(&self, id: u64) -> bool {
        self.rules.iter().any(|it| it.report.id == id)
    }

    pub fn remove(&mut self, id: u64) {
        self.rules.retain(|it| it.report.id != id);
    }

    pub fn clear(&mut self) {
        self.rules.clear();
    }

    /// Applies the oldest rule that matches a request to a node, and counts the hit.
    pub fn decide(&mut self, node: i32, request: &RequestSummary) -> Verdict {
        let mut verdict = Verdict::default();
        for ValidRule { api, fault, report: RuleReport { rule, hits, .. } } in &mut self.rules {
            let may_match = api.number() == request.api_key
                && rule.count.is_none_or(|count| *hits < count)
                && rule.node.is_none_or(|id| id == node)
                && rule.client_id.as_ref().is_none_or(|id| *id == request.client_id)
                && (rule.group.is_none() || rule.group == request.group);
            if !may_match {
                continue;
            }
            let needs_partitions = rule.topic.is_some() || rule.error.is_some();
            verdict.denies_session |= *api == ApiKey::Fetch && needs_partitions;
            if verdict.denies_session && request.is_incremental {
                break;
            }
            let selected = rule.partitions();
            if rule.topic.is_none() || request.partitions.iter().any(|it| it.overlaps(&selected)) {
                *hits += 1;
                verdict.fault = Some(fault.clone());
                break;
            }
        }
        verdict
    }
}

fn parse_api(name: &str) -> Result<ApiKey, InvalidRule> {
    let names: Vec<String> = ApiKey::all().map(|api| format!("{api:?}")).collect();
    if let Some((api, _)) = ApiKey::all().zip(&names).find(|it| it.1.eq_ignore_ascii_case(name)) {
        return Ok(api);
    }
    let example = nearest(name, names.iter().map(String::as_str)).unwrap_or("Produce");
    invalid("api", format!("unknown API {name:?}; use a name such as {example}"))
}

fn parse_error(name: &str) -> Result<i16, InvalidRule> {
    let codes = (-1..1000).filter(|code| *code != 0);
    let known = codes.filter_map(|code| Some((code, ErrorCode(code).name()?)));
    if let Some((code, _)) = known.clone().find(|it| it.1.eq_ignore_ascii_case(name)) {
        return Ok(code);
    }
    let example = nearest(name, known.map(|it| it.1)).unwrap_or("NOT_ENOUGH_REPLICAS");
    invalid("error", format!("unknown error {name:?}; use a name such as {example}"))
}

fn parse_fault(rule: &FaultRule, api: ApiKey, rule_id: u64) -> Result<Fault, InvalidRule> {
    match (rule.action.as_str(), &rule.error, rule.delay_ms) {
        ("error", Some(name), None) => {
            check_api("error", api)?;
            Ok(Fault::Error { code: parse_error(name)?, partitions: rule.partitions() })
        }
        ("delay", None, Some(ms @ 1..=MAX_DELAY_MS)) => Ok(Fault::Delay { ms, rule_id }),
        ("disconnect", None, None) => Ok(Fault::Disconnect),
        ("drop-response", None, None) => Ok(Fault::DropResponse),
        (action, ..) if !ACTIONS.contains(&action) => {
            let actions = ACTIONS.join(", ");
            invalid("action", format!("unknown action {action:?}; use one of {actions}"))
        }
        ("error", None, _) => {
            invalid("error", "this action needs an error, such as NOT_ENOUGH_REPLICAS")
        }
        ("delay", None, _) => {
            invalid("delay_ms", format!("this action needs a delay of 1 to {MAX_DELAY_MS} ms"))
        }
        ("error", ..) | (_, None, _) => invalid("delay_ms", "this action takes no delay; omit it"),
        _ => invalid("error", "this action takes no error; omit it"),
    }
}

fn check_selectors(rule: &FaultRule, api: ApiKey, node_count: usize) -> Result<(), InvalidRule> {
    if let Some(topic) = &rule.topic {
        check_api("topic", api)?;
        check_name(topic).or_else(|message| invalid("topic", message))?;
    }
    if rule.partition.is_some_and(|index| index < 0 || rule.topic.is_none()) {
        return invalid("partition", "a partition needs a topic, and an index from 0");
    }
    if rule.group.is_some() {
        check_api("group", api)?;
    }
    if let Some(node) = rule.node.filter(|node| *node < 1 || *node as usize > node_count) {
        return invalid("node", format!("there is no node {node}; the ids are 1 to {node_count}"));
    }
    if rule.count == Some(0) {
        return invalid("count", "the count must be at least 1; omit it for no limit");
    }
    Ok(())
}

fn check_api(field: &'static str, api: ApiKey) -> Result<(), InvalidRule> {
    let supported = API_FIELDS.iter().filter(|it| it.1.contains(&field)).map(|it| it.0);
    if supported.clone().any(|it| it == api) {
        return Ok(());
    }
    let names = supported.map(|api| format!("{api:?}")).collect::<Vec<_>>().join(", ");
    invalid(field, format!("a rule for {api:?} takes no {field}; rules for these do: {names}"))
}

fn invalid<T>(field: &'static str, message: impl Into<String>) -> Result<T, InvalidRule> {
    Err(InvalidRule { field, message: message.into() })
}
