//! What a long row adds: data that expires, and samples of the resources that the nodes use.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::cluster::plan::NodeId;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::history::growth::{self, Sample, Usage, WARM_UP_PERIODS};
use crate::report::verdict::Verdict;

/// Files of fixed sizes, which come and go with the load and a full disk, and would hide a leak.
const PREALLOCATED: [&str; 3] = ["reserve", "write-buffer", "sync-journal"];

/// Returns settings that make every log and cache reach its final size during the warm-up.
pub fn settings(retention_seconds: u64) -> impl Iterator<Item = String> {
    let period_ms = retention_seconds * 1_000;
    let settings = [
        ("log.roll.ms", period_ms / 20),
        ("log.retention.check.interval.ms", period_ms / 100),
        ("log.segment.delete.delay.ms", period_ms / 100),
        ("log.cleaner.delete.retention.ms", period_ms),
        ("log.cleaner.max.compaction.lag.ms", period_ms / 4),
        ("producer.id.expiration.ms", period_ms * 2),
        // Each new leader starts this interval again, so it must fit between two faults.
        ("share.coordinator.state.topic.prune.interval.ms", period_ms / 60),
        ("metadata.log.max.snapshot.interval.ms", period_ms / 4),
        ("metadata.log.segment.ms", period_ms / 4),
        ("metadata.max.retention.ms", period_ms),
        ("milena.log.scrub.interval.ms", period_ms / 2),
        ("remote.log.manager.task.interval.ms", period_ms / 200),
        ("milena.tier.upload.interval.ms", (period_ms / 40).max(1_000)),
        ("milena.tier.deleted.topic.retention.ms", period_ms / 10),
        ("milena.tier.cache.bytes", 8 << 20),
        ("milena.zookeeper.snapshot.threshold.bytes", 64 << 10),
    ];
    settings.into_iter().map(|(key, value)| format!("{key}={value}"))
}

pub struct Soak {
    retention: Duration,
    began: Instant,
    samples: Vec<Sample>,
    /// Has one line of JSON per sample.
    file: File,
}

impl Soak {
    pub fn new(retention: Duration, directory: &Path) -> RunResult<Self> {
        let file = File::create(directory.join("samples.jsonl"))?;
        Ok(Self { retention, began: Instant::now(), samples: Vec::new(), file })
    }

    /// Measures the nodes and the bucket. No fault may be active.
    pub fn sample(
        &mut self,
        deployment: &mut Deployment,
        events: BTreeMap<String, u64>,
    ) -> RunResult {
        let mut sample = Sample { periods: self.periods(), events, ..Sample::default() };
        for cluster in [&mut deployment.members].into_iter().chain(&mut deployment.mirror) {
            let nodes = cluster.nodes().to_vec();
            for node in nodes {
                let mut usage = cluster
                    .process(node.id)
                    .and_then(|it| measure_process(it.id()))
                    .unwrap_or_default();
                node.data_directories().iter().for_each(|it| measure_files(it, &mut usage));
                sample.usage.insert(format!("node {}", node.id.0), usage);
            }
        }
        if let Some(store) = &deployment.store {
            measure_files(&store.directory(), sample.usage.entry("bucket".into()).or_default());
        }
        writeln!(self.file, "{}", serde_json::to_string(&sample)?)?;
        self.samples.push(sample);
        Ok(())
    }

    /// Returns a broker and a controller that keep running after the warm-up: restarts hide leaks.
    pub fn spared(&self, deployment: &Deployment) -> Vec<NodeId> {
        let roles = [deployment.broker_ids(), deployment.controller_ids()];
        let firsts = roles.iter().filter_map(|nodes| nodes.first().copied());
        firsts.filter(|_| self.periods() >= WARM_UP_PERIODS).collect()
    }

    pub fn verdict(&self) -> Verdict {
        let (table, violations) = growth::check(&self.samples);
        Verdict { summary: format!("{} samples{table}", self.samples.len()), violations }
    }

    fn periods(&self) -> f64 {
        self.began.elapsed().div_duration_f64(self.retention)
    }
}

fn measure_process(pid: u32) -> Option<Usage> {
    let read = |name| fs::read_to_string(format!("/proc/{pid}/{name}")).ok();
    let count = |name| Some(fs::read_dir(format!("/proc/{pid}/{name}")).ok()?.count() as f64);
    let status = read("status")?;
    let kib: f64 = status.split_once("RssAnon:")?.1.split_whitespace().next()?.parse().ok()?;
    Some(Usage::from([
        ("pid", pid.into()),
        ("anonymous MiB", kib / 1024.0),
        ("threads", count("task")?),
        ("descriptors", count("fd")?),
        ("maps", read("maps")?.lines().count() as f64),
    ]))
}

/// Adds the files below a directory, except those that are deleted meanwhile.
fn measure_files(directory: &Path, usage: &mut Usage) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let Ok(metadata) = entry.metadata() else { continue };
        *usage.entry("files").or_default() += 1.0;
        if !PREALLOCATED.iter().any(|name| entry.file_name().to_string_lossy().starts_with(name)) {
            *usage.entry("disk MiB").or_default() += metadata.blocks() as f64 / 2048.0;
        }
        if metadata.is_dir() {
            measure_files(&entry.path(), usage);
        }
    }
}
