//! The balancer's tasks that change nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::balance::BalanceWatch;
use milena_cluster::configs::BalanceMode;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::ids::{BrokerEpoch, NodeId, Offset};
use milena_protocol::partition::TopicIdPartition;
use milena_reports::balance::BalanceAdvice;
use milena_runtime::jobs::{Job, JobBoard, JobError, JobSpec, Step};
use milena_runtime::system::blocking;
use tokio::time::Instant;

use super::report::plan_round;
use super::state::Balancer;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(60);
/// The number of samples that a rate averages.
const SAMPLES: u32 = 15;

/// The part of the metadata that the watch depends on.
pub(super) fn broker_states(image: &MetadataImage) -> Vec<(NodeId, BrokerEpoch, bool)> {
    image.brokers().map(|broker| (broker.id, broker.epoch, broker.is_active())).collect()
}

/// Keeps this node's watch up to date. `is_new` says that the node has never run before.
pub async fn watch_brokers(balancer: Arc<Balancer>, is_new: bool) {
    if !is_new {
        *balancer.watch.lock() = BalanceWatch::after_restart(balancer.clock.now());
    }
    loop {
        let seen = {
            let mut watch = balancer.watch.lock();
            let image = balancer.metadata.image();
            watch.observe(&image, balancer.clock.now());
            broker_states(&image)
        };
        balancer.metadata.until(|image| broker_states(image) != seen).await;
    }
}

/// The moving average of what one replica writes.
#[derive(Clone, Copy)]
struct WriteRate {
    end_offset: Offset,
    bytes_per_second: f64,
    samples: u32,
}

/// Measures this broker's replicas once a minute. The broker with the lowest id also plans.
pub(super) fn spawn_advisor(balancer: Arc<Balancer>, jobs: &JobBoard) {
    let job = Advisor { balancer, rates: BTreeMap::new(), sampled_at: Instant::now() };
    jobs.spawn(JobSpec::auxiliary("balancer advice").delayed().without_retries(), Box::new(job));
}

struct Advisor {
    balancer: Arc<Balancer>,
    rates: BTreeMap<TopicIdPartition, WriteRate>,
    sampled_at: Instant,
}

impl Job for Advisor {
    fn step(&mut self) -> Step<'_> {
        Box::pin(self.measure_and_advise())
    }

    fn pause(&self) -> Option<Duration> {
        Some(SAMPLE_INTERVAL)
    }
}

impl Advisor {
    async fn measure_and_advise(&mut self) -> Result<(), JobError> {
        let (balancer, rates, sampled_at) = (&self.balancer, &mut self.rates, &mut self.sampled_at);
        let image = balancer.metadata.image_owned();
        let mode = balancer.mode(&image);
        let is_needed = mode != BalanceMode::Off && image.brokers().len() > 1;
        let seconds = std::mem::replace(sampled_at, Instant::now()).elapsed().as_secs_f64();
        let earlier = std::mem::take(rates);
        if is_needed {
            let (balancer, image) = (Arc::clone(balancer), Arc::clone(&image));
            let sampled = blocking::spawn(move || sample(&balancer, &image, &earlier, seconds));
            *rates = sampled.await?;
        }
        let measured = rates.iter().filter(|(_, rate)| rate.samples == SAMPLES);
        let measured = measured.map(|(key, rate)| (*key, rate.bytes_per_second as u64)).collect();
        *balancer.rates.lock() = measured;
        let first = image.brokers().find(|it| it.is_active()).map(|it| it.id);
        let mut advice = BalanceAdvice::default();
        if is_needed
            && first == Some(balancer.node_id)
            && let Some(planned) = plan_round(balancer, BalanceWatch::default(), false).await
        {
            advice = BalanceAdvice::of(&planned.round, planned.copy_rate);
        }
        *balancer.advice.lock() = advice;
        Ok(())
    }
}

/// Blocks, because it looks up offsets in segments.
fn sample(
    balancer: &Balancer,
    image: &MetadataImage,
    earlier: &BTreeMap<TopicIdPartition, WriteRate>,
    seconds: f64,
) -> BTreeMap<TopicIdPartition, WriteRate> {
    let rates = balancer.replicas.all().into_iter().filter_map(|partition| {
        // A replica that catches up writes faster than the producers do.
        let known = image.partition(partition.topic_id(), partition.index())?;
        known.isr.contains(&balancer.node_id).then_some(())?;
        let (key, offsets) = (partition.key(), partition.reader().offsets());
        let end_offset = offsets.log_end_offset;
        let mut rate = WriteRate { end_offset, bytes_per_second: 0.0, samples: 0 };
        if let Some(before) = earlier.get(&key) {
            if partition.is_disk_stuck() {
                return Some((key, WriteRate { end_offset, ..*before }));
            }
            let from = before.end_offset.max(offsets.log_start_offset);
            let latest = partition.reader().bytes_between(from, end_offset) as f64 / seconds;
            rate.samples = (before.samples + 1).min(SAMPLES);
            let change = (latest - before.bytes_per_second) / f64::from(rate.samples);
            rate.bytes_per_second = before.bytes_per_second + change;
        }
        Some((key, rate))
    });
    rates.collect()
}
