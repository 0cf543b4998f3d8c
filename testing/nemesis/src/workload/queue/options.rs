//! Parses the options of the workload.

use std::time::Duration;

use crate::error::RunResult;
use crate::history::queue::{GroupKind, QueueRules};
use crate::queue_clients::{QueuePlan, RUST};
use crate::spec::Spec;

pub(super) const HTTP: &str = "http";

#[derive(Clone, Debug)]
pub(super) struct QueueOptions {
    pub plan: QueuePlan,
    pub workers: Vec<WorkerKind>,
    pub is_tiered: bool,
    pub is_control: bool,
    pub is_restored: bool,
    /// The pause between two switches of regions.
    pub roaming: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WorkerKind {
    Rust,
    Http,
    Java,
    Librdkafka,
}

impl QueueOptions {
    pub fn parse(spec: &mut Spec) -> RunResult<Self> {
        let groups = take_list(spec, "groups", "dead-letters+ordered", GroupKind::parse)?;
        let workers = take_list(spec, "workers", "rust+rust", WorkerKind::parse)?;
        let is_control = spec.take("control", false)?;
        let is_restored = spec.take("restore", false)?;
        let roaming = Some(spec.take("roaming", 0)?).filter(|it| *it > 0).map(Duration::from_secs);
        let has_delivery_times =
            spec.take("delivery-times", groups.contains(&GroupKind::Ordered))?;
        let plan = QueuePlan {
            name: spec.take("name", roaming.map_or("queue", |_| "roaming").to_owned())?,
            partitions: 3,
            grows: spec.take("grows", false)?,
            is_trimmed: spec.take("deletes", false)?,
            groups,
            rate: spec.take("rate", 60_u64)?.max(1),
            has_delivery_times,
            has_transactions: spec.take("transactions", true)?,
            backoff_ms: 20,
            polls_per_member: 100,
            fetch_wait: Duration::from_millis(200),
            produce_timeout: Duration::from_secs(240),
            rules: QueueRules {
                has_target: has_delivery_times && !is_control,
                clock_skew: 0,
                has_deposed_leaders: !spec.take("strict", false)?,
                forgets_counts: roaming.is_some() || is_restored,
                has_drop_counts: spec.take("counted", false)?,
            },
        };
        if plan.groups.contains(&GroupKind::Defaults) && !plan.rules.has_drop_counts {
            return Err("queues: without `counted`, the group `defaults` may lose any job".into());
        }
        let is_tiered = spec.take("tiered", false)? || is_restored;
        Ok(Self { plan, workers, is_tiered, is_control, is_restored, roaming })
    }
}

impl WorkerKind {
    fn parse(name: &str) -> Option<Self> {
        match name {
            RUST => Some(Self::Rust),
            HTTP => Some(Self::Http),
            "java" => Some(Self::Java),
            "librdkafka" => Some(Self::Librdkafka),
            _ => None,
        }
    }

    /// Returns the names under which its deliveries are recorded.
    pub fn names(self) -> &'static [&'static str] {
        match self {
            Self::Rust => &[RUST],
            Self::Http => &[HTTP],
            Self::Java => &["java-batch_optimized", "java-record_limit"],
            Self::Librdkafka => &["librdkafka"],
        }
    }
}

fn take_list<T>(
    spec: &mut Spec,
    key: &str,
    default: &str,
    parse: fn(&str) -> Option<T>,
) -> RunResult<Vec<T>> {
    let text = spec.take(key, default.to_owned())?;
    let list: Option<_> = text.split('+').map(parse).collect();
    Ok(list.ok_or_else(|| format!("queues: `{text}` is not valid for {key}"))?)
}
