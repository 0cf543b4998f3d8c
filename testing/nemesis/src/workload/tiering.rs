//! Makes the final reads of the other workloads come from the bucket, and then verifies the bucket.
//! With `restore`, a node that is restored from it must have the same records and group offsets.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_client::admin::{Admin, OffsetSpec};
use milena_client::consumer::Isolation;

use super::comparison::{Comparison, admin_of, list_topics};
use super::contract::{Workload, WorkloadContext};
use super::operator::prepare_on_loopback;
use super::progress::Counter;
use super::threads::{ClientThreads, pause};
use super::topics::TIER_CONFIGS;
use crate::cluster::needs::ClusterNeeds;
use crate::cluster::store::ObjectStore;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::operator::{Failure, retry};
use crate::report::verdict::Verdict;
use crate::spec::Spec;

/// Longer than a transaction that a client has left open holds back the uploads.
const TIMEOUT: Duration = Duration::from_secs(120);
const SCRAPE_INTERVAL: Duration = Duration::from_secs(2);
/// Each event with the metric that counts it.
const EVENTS: [(&str, &str); 3] = [
    ("uploads", "kafka_server_brokertopicmetrics_remotecopyrequests_total"),
    ("remote reads", "kafka_server_brokertopicmetrics_remotefetchrequests_total"),
    ("remote deletions", "kafka_server_brokertopicmetrics_remotedeleterequests_total"),
];

pub fn create(spec: &mut Spec) -> RunResult<Box<dyn Workload>> {
    Ok(Box::new(Tiering { restores: spec.take("restore", false)?, ..Tiering::default() }))
}

#[derive(Default)]
struct Tiering {
    restores: bool,
    context: Option<WorkloadContext>,
    threads: ClientThreads,
    counters: [Counter; EVENTS.len()],
}

impl Workload for Tiering {
    fn declare(&self, needs: &mut ClusterNeeds) {
        needs.store = true;
    }

    fn start(&mut self, context: &WorkloadContext) -> RunResult {
        let (context, counters) =
            (self.context.insert(context.clone()).clone(), self.counters.clone());
        self.threads.spawn(move |is_over| {
            let mut series = BTreeMap::new();
            while pause(SCRAPE_INTERVAL, is_over) {
                count_events(&context, &counters, &mut series);
            }
            Ok(())
        });
        Ok(())
    }

    fn progress(&self) -> u64 {
        self.counters[0].value()
    }

    fn events(&self) -> Vec<(&'static str, u64)> {
        EVENTS.iter().zip(&self.counters).map(|(event, count)| (event.0, count.value())).collect()
    }

    fn stop(&mut self) -> RunResult {
        let context = self.context.as_ref().ok_or("it has not started")?;
        let admin = admin_of(&context.cluster);
        insist(context, async || check_offloaded(&admin).await)
    }

    fn finish(
        &mut self,
        context: &WorkloadContext,
        deployment: &mut Deployment,
    ) -> RunResult<Verdict> {
        let store = deployment.store.as_ref().ok_or("there is no object store")?;
        context.cluster.administer(&["tier", "flush"])?;
        store.verify(context.cluster.binary()?)?;
        self.threads.stop()?;
        let mut verdict = if self.restores { restore(context, store)? } else { Verdict::default() };
        let counts = self.events().into_iter().map(|(event, count)| format!("{count} {event}"));
        verdict.summary.insert_str(0, &Vec::from_iter(counts).join(", "));
        Ok(verdict)
    }
}

fn insist(context: &WorkloadContext, step: impl AsyncFnMut() -> Result<(), Failure>) -> RunResult {
    Ok(context.runtime.block_on(retry(TIMEOUT, step)).map_err(|error| error.to_string())?)
}

/// Adds the growth of the brokers' metrics since their values in `series`.
fn count_events(
    context: &WorkloadContext,
    counters: &[Counter],
    series: &mut BTreeMap<(String, usize), u64>,
) {
    for url in context.cluster.http_urls().into_iter().map(|url| url + "/metrics") {
        let response = context.runtime.block_on(context.cluster.http("GET", &url, ""));
        let Ok((200, page)) = response else { continue };
        for (index, (_, metric)) in EVENTS.iter().enumerate() {
            let lines = page.lines().filter(|line| line.starts_with(metric));
            let sum = lines.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum();
            let before = series.insert((url.clone(), index), sum).unwrap_or(0);
            counters[index].add(sum.saturating_sub(before));
        }
    }
}

/// Fails while the leader of a tiered partition has a record on its disk.
async fn check_offloaded(admin: &Admin) -> Result<(), Failure> {
    let topics = list_topics(admin, &TIER_CONFIGS).await?;
    for topic in &topics {
        let sum = async |spec| -> Result<i64, Failure> {
            let found = admin.list_offsets(topic, spec, Isolation::ReadUncommitted).await?;
            Ok(found.iter().map(|found| found.offset.0).sum())
        };
        let local_start = sum(OffsetSpec::EarliestLocal).await?;
        if let count @ 1.. = sum(OffsetSpec::Latest).await? - local_start {
            return Err(format!("{count} offsets of {topic} have not left the disks").into());
        }
    }
    if topics.is_empty() { Err("no topic is tiered".into()) } else { Ok(()) }
}

fn restore(context: &WorkloadContext, store: &ObjectStore) -> RunResult<Verdict> {
    let needs = ClusterNeeds { settings: store.node_settings(), ..ClusterNeeds::default() };
    let mut restored = prepare_on_loopback(context, "restored", 1, needs)?;
    let (milena, data) = (context.cluster.binary()?, restored.members.nodes()[0].data());
    // It fails if the cluster saves its metadata at the same time, and can be repeated.
    insist(context, async || Ok(store.restore(milena, &data)?))?;
    restored.start_missing()?;
    let mut comparison = Comparison::new(&context.cluster, &restored.access());
    insist(context, async || comparison.catch_up(&TIER_CONFIGS).await)?;
    let (Comparison { original, copy, .. }, mut offsets) = (&comparison, 0);
    insist(context, async || compare_groups(original, copy).await.map(|count| offsets = count))?;
    let records = comparison.equal_records.value();
    if records == 0 {
        return Err("the restored node has no record to compare".into());
    }
    let summary = format!("; {records} records and {offsets} group offsets restored");
    Ok(Verdict { summary, violations: comparison.differences })
}

/// Returns the number of equal offsets in tiered topics.
async fn compare_groups(original: &Admin, restored: &Admin) -> Result<usize, Failure> {
    let (topics, mut count) = (list_topics(original, &TIER_CONFIGS).await?, 0);
    for listed in original.list_groups().await?.iter().filter(|it| it.kind != "share") {
        let group = &listed.group;
        let mut both = [original.group_offsets(group).await?, restored.group_offsets(group).await?];
        both.iter_mut().for_each(|offsets| offsets.retain(|(topic, _), _| topics.contains(topic)));
        if both[0] != both[1] {
            return Err(format!("the restore has changed the offsets of {group}: {both:?}").into());
        }
        count += both[0].len();
    }
    Ok(count)
}
