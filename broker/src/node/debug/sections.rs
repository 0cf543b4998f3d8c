//! A node's debug report: tables of its current activity, with user-defined names marked.

use std::time::Duration;

use milena_cluster::configs::{
    ConfigDescription, ConfigType, ConfigValueSource, ValueConstraint, describe_broker,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::release;
use milena_reports::format::duration::format_duration;
use milena_reports::format::names::{Name, NameKind};
use milena_runtime::system::named_task::TaskState;
use milena_runtime::system::thread_work::{self, ThreadWork, WorkKind};
use serde::{Deserialize, Serialize};

use crate::broker::Broker;
use crate::diagnostics::flight_recorder::{RecordedRequest, Stage};
use crate::diagnostics::stall_watch::threads::{locked, on_disk, thread_name};

/// The time between the two samples. Work that is unchanged in both has stalled, at least briefly.
const DEBUG_SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
const MAX_ROWS: usize = 200;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeReport {
    /// The current stalls, as sentences with marked names.
    pub findings: Vec<String>,
    pub sections: Vec<Section>,
}

/// A table. Names in its cells are marked as [`Name`] marks them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Section {
    pub title: String,
    /// The column names; a leading `>` means right-aligned.
    pub columns: Vec<String>,
    pub rows: Vec<Vec<String>>,
}

impl Section {
    fn new<const N: usize>(
        title: &str,
        columns: [&str; N],
        rows: impl IntoIterator<Item = [String; N]>,
    ) -> Self {
        Self {
            title: title.to_owned(),
            columns: columns.map(str::to_owned).to_vec(),
            rows: rows.into_iter().take(MAX_ROWS).map(Vec::from).collect(),
        }
    }
}

impl NodeReport {
    /// Builds the report from two samples of the node. Never waits long for a lock.
    pub fn of(broker: &Broker) -> Self {
        let (works, tasks) = (thread_work::now(), broker.diagnostics.tasks.states());
        std::thread::sleep(DEBUG_SAMPLE_INTERVAL);
        let mut sections = vec![
            stalls(broker),
            node(broker),
            held(broker, &works),
            open_requests(broker),
            awaited(broker),
            on_response(
                "Requests that failed or took longer than a second",
                broker.diagnostics.requests.notable(),
            ),
            on_response("Recent requests", broker.diagnostics.requests.last()),
            running_tasks(&tasks, &broker.diagnostics.tasks.states()),
            configuration(broker),
        ];
        sections.retain(|section| !section.rows.is_empty());
        Self { findings: broker.metrics.observed.stalls.now(), sections }
    }
}

fn stalls(broker: &Broker) -> Section {
    let stalls = &broker.metrics.observed.stalls;
    let now = stalls.now().into_iter().map(|what| ["now".to_owned(), what]);
    let past = stalls.past().into_iter();
    let past = past.map(|(what, ended)| [format!("until {} ago", format_duration(ended)), what]);
    Section::new("Current and past stalls", ["WHEN", "WHAT"], now.chain(past))
}

fn node(broker: &Broker) -> Section {
    let (quorum, image) = (broker.controllers.local.quorum(), broker.metadata.image_owned());
    let rows = [
        ("version", release::VERSION.to_owned()),
        ("node", broker.node_id.to_string()),
        ("serves clients", broker.readiness.is_ready().to_string()),
        ("leader of the metadata quorum", quorum.leader.to_string()),
        ("quorum epoch", quorum.epoch.to_string()),
        ("role in the quorum", quorum.role.to_owned()),
        ("committed metadata", quorum.high_watermark.to_string()),
        ("registered brokers", image.brokers().count().to_string()),
        ("partitions on this node", broker.replicas.count().to_string()),
        ("partitions not opened yet", broker.replicas.waiting_count().to_string()),
        ("request bytes in memory", broker.limits.requests().held_bytes().to_string()),
    ];
    Section::new("Node", ["WHAT", "VALUE"], rows.map(|(what, value)| [what.to_owned(), value]))
}

/// Lists the locks and disk operations that have lasted since the first sample.
fn held(broker: &Broker, before: &[ThreadWork]) -> Section {
    let now = thread_work::now();
    let same = now.iter().filter(|work| before.contains(work));
    let rows = same.map(|work| match work.kind {
        WorkKind::Lock => ["lock".to_owned(), locked(work, 0, &broker.replicas)],
        WorkKind::Disk => ["disk".to_owned(), on_disk(work)],
    });
    let title = "Locks and disk operations that have taken more than 250 ms";
    Section::new(title, ["KIND", "WHAT"], rows)
}

fn open_requests(broker: &Broker) -> Section {
    let rows = broker.diagnostics.requests.open().into_iter().map(|request| {
        let stage = match request.stage {
            Stage::Running => "runs",
            Stage::Waiting => "waits",
            Stage::Sending => "sending the response",
        };
        let client = Name(NameKind::Client, &request.client).to_string();
        [format!("{:?}", request.api), client, stage.to_owned(), millis(request.age)]
    });
    Section::new("Requests in progress", ["API", "CLIENT", "STAGE", ">MS"], rows)
}

fn awaited(broker: &Broker) -> Section {
    let partitions = broker.replicas.all();
    let lacking = partitions.iter().flat_map(|partition| {
        let name = format!("{}-{}", Name(NameKind::Topic, partition.topic()), partition.index());
        let followers = partition.awaited_followers().into_iter();
        followers.map(move |(node, time)| [name.clone(), node.to_string(), millis(time)])
    });
    let columns = ["PARTITION", ">NODE", ">LAG MS"];
    Section::new("Followers that delay acknowledgements", columns, lacking)
}

fn on_response(title: &str, requests: Vec<RecordedRequest>) -> Section {
    let rows = requests.into_iter().map(|request| {
        let error = match request.error {
            ErrorCode::NONE => String::new(),
            code => code.to_string(),
        };
        [
            format!("{:?}", request.api),
            Name(NameKind::Client, &request.client).to_string(),
            format!("{:.3}", request.took.as_secs_f64() * 1e3),
            millis(request.ago),
            error,
        ]
    });
    Section::new(title, ["API", "CLIENT", ">TOOK MS", ">MS AGO", "ERROR"], rows)
}

fn running_tasks(before: &[TaskState], now: &[TaskState]) -> Section {
    // Tasks are only ever added.
    let rows = now.iter().enumerate().map(|(at, task)| {
        let stands = before.get(at) == Some(task);
        let state = match task.thread {
            _ if task.has_ended => "has ended".to_owned(),
            None => "waits".to_owned(),
            Some(thread) if stands => format!("blocked on {}", thread_name(thread)),
            Some(thread) => format!("runs on {}", thread_name(thread)),
        };
        [task.name.to_owned(), state, task.runs.to_string()]
    });
    Section::new("Tasks", ["TASK", "STATE", ">RUNS"], rows)
}

fn millis(time: Duration) -> String {
    time.as_millis().to_string()
}

/// Lists the settings that differ from their defaults.
fn configuration(broker: &Broker) -> Section {
    let image = broker.metadata.image_owned();
    let all = describe_broker(&broker.resolver(&image), false, None);
    let set = all.iter().filter(|it| it.source != ConfigValueSource::Default);
    let rows = set.map(|setting| {
        let source = match setting.source {
            ConfigValueSource::DynamicBroker => "this broker, dynamically",
            ConfigValueSource::DynamicDefaultBroker => "all brokers, dynamically",
            _ => "at start",
        };
        // The key of an unknown setting may have a name in it, such as that of a listener.
        let key = match setting.declaration {
            Some(known) if known.name == setting.name => setting.name.clone(),
            _ => Name(NameKind::Value, &setting.name).to_string(),
        };
        [key, display_value(setting), source.to_owned()]
    });
    Section::new("Non-default settings", ["KEY", "VALUE", "SET FOR"], rows)
}

/// Formats a setting's value: numbers and known keywords verbatim, other text marked as a name.
fn display_value(setting: &ConfigDescription) -> String {
    let Some(value) = &setting.value else { return "(hidden)".to_owned() };
    let is_plain = setting.declaration.is_some_and(|it| {
        let is_text = matches!(
            it.kind,
            ConfigType::String | ConfigType::List | ConfigType::Class | ConfigType::Password
        );
        let is_word = matches!(
            it.valid,
            ValueConstraint::OneOf(_)
                | ValueConstraint::OneOrMoreOf(_)
                | ValueConstraint::OneOfAnyCase(_)
        );
        !is_text || is_word
    });
    if is_plain { value.clone() } else { Name(NameKind::Value, value).to_string() }
}
