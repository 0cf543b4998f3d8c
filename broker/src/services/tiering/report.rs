//! This broker's report on tiered storage.

use std::time::Duration;

use milena_cluster::backup::Omission;
use milena_cluster::configs::{
    ConfigResolver, StaticValues, TopicTiering, broker_keys, undo_ms_with,
};
use milena_cluster::metadata::image::{MetadataImage, ZOOKEEPER_TOPIC};
use milena_cluster::tier::{DeletedTopic, controller_failure};
use milena_reports::format::duration::format_seconds;
use milena_reports::format::timestamp;
use milena_reports::tier::{
    OmittedTopics, RestorableTopic, StoreRequests, TierProblems, TierReport, TieredTopic,
};
use milena_runtime::metadata::MetadataCache;
use milena_runtime::system::clock::WallClock;
use milena_runtime::telemetry::backup::{BackupBoard, BackupTask};
use milena_tier::store::StoreCounts;

use super::state::Tiering;
use super::status::PartitionTierStatus;
use crate::services::zookeeper::ZooKeeperService;

/// An upload is late when it has waited this much longer than twice the upload interval.
const LATE_AFTER: Duration = Duration::from_secs(60);

pub struct TierSources<'a> {
    pub tiering: &'a Tiering,
    pub zookeeper: &'a ZooKeeperService,
    pub backup: &'a BackupBoard,
    pub metadata: &'a MetadataCache,
    pub static_values: &'a StaticValues,
}

impl TierSources<'_> {
    fn resolver<'a>(&'a self, image: &'a MetadataImage) -> ConfigResolver<'a> {
        ConfigResolver { node: self.tiering.node, static_values: self.static_values, image }
    }
}

/// Returns the report; `None` if neither this node nor the cluster has a bucket.
pub fn tier_report(broker: &TierSources<'_>) -> Option<TierReport> {
    let StoreCounts { get, put, delete, list } = match broker.tiering.store() {
        Some(store) => store.counts(),
        None => TopicTiering::has_bucket(&broker.metadata.image()).then(StoreCounts::default)?,
    };
    let partitions = broker.tiering.status();
    let mut report = TierReport {
        requests: StoreRequests {
            get: get.requests,
            put: put.requests,
            delete: delete.requests,
            list: list.requests,
            failed: get.errors + put.errors + delete.errors + list.errors,
        },
        problems: find_problems(broker, &partitions),
        restorable_as_of_ms: broker.tiering.state_saved_at().map(|at| at.0),
        ..TierReport::default()
    };
    for partition in partitions.iter().filter(|partition| partition.is_leader) {
        let as_of_ms = partition.restorable_as_of.map(|at| at.0);
        report.restorable_as_of_ms = report.restorable_as_of_ms.min(as_of_ms);
        report.led_partitions += 1;
        report.topics.entry(partition.topic.to_string()).or_default().add(&TieredTopic {
            partitions: 1,
            remote_bytes: partition.remote_bytes,
            pending_bytes: partition.lag_bytes,
            lag_seconds: partition.lag_ms / 1000,
        });
    }
    let (image, now) = (broker.metadata.image_owned(), WallClock.now());
    let resolver = broker.resolver(&image);
    report.tiered_partitions =
        TopicTiering::topics(&resolver).map(|topic| topic.partitions().count()).sum();
    report.tiered_partitions += usize::from(image.topic(ZOOKEEPER_TOPIC).is_some());
    if let Some(progress) = broker.zookeeper.backup_progress() {
        let as_of_ms = progress.checkpoint.map(|it| it.complete_at.0).filter(|at| *at >= 0);
        report.restorable_as_of_ms = report.restorable_as_of_ms.min(as_of_ms);
        report.led_partitions += 1;
    }
    for deleted in DeletedTopic::all(&image).filter(|deleted| !deleted.is_purging) {
        let grace_ms = undo_ms_with(&resolver, &deleted.topic.overrides);
        let remaining_ms = grace_ms.saturating_sub(now.0 - deleted.deleted_at.unwrap_or(now).0);
        let topic = RestorableTopic {
            name: deleted.topic.name.to_string(),
            remaining_seconds: u64::try_from(remaining_ms / 1000).unwrap_or(0),
        };
        report.deleted_topics.insert(deleted.topic.id.to_string(), topic);
    }
    Some(report)
}

/// Returns what is failing. On a node without `milena.tier.url`, that is every tiered partition.
pub fn tier_problems(broker: &TierSources<'_>) -> TierProblems {
    find_problems(broker, &broker.tiering.status())
}

fn find_problems(broker: &TierSources<'_>, partitions: &[PartitionTierStatus]) -> TierProblems {
    let mut problems = TierProblems::default();
    let image = broker.metadata.image_owned();
    if !TopicTiering::has_bucket(&image) {
        let resolver = broker.resolver(&image);
        let names = image.topics().map(|topic| topic.name().as_str());
        let ignored = names.filter(|name| TopicTiering::is_ignored(&resolver, name));
        problems.untiered_topics = ignored.map(str::to_owned).collect();
    }
    problems.omitted = OmittedTopics::of(Omission::in_image(&broker.resolver(&image)));
    // A controller that has lost its URL never clears its last failure.
    let failure = controller_failure(&image).filter(|_| broker.tiering.store().is_some());
    problems.backup.extend(failure.map(str::to_owned));
    let board = broker.backup;
    let undeleted = partitions.iter().find_map(|partition| partition.delete_error.as_ref());
    let tasks =
        [BackupTask::Offsets, BackupTask::Keys, BackupTask::Checkpoints, BackupTask::ZooKeeper];
    let mut saving = [BackupTask::Offsets, BackupTask::ZooKeeper].into_iter();
    problems.is_backup_broken = TopicTiering::has_bucket(&image)
        && (failure.is_some_and(|it| it.contains(BackupTask::Metadata.work()))
            || saving.any(|task| board.failure(task).is_some()));
    let own = tasks.into_iter().filter_map(|it| board.failure(it));
    let own = own.chain(undeleted.map(|error| format!("cannot delete expired objects: {error}")));
    problems.backup.extend(own.map(|failure| format!("node {} {failure}", broker.tiering.node)));
    let interval = broker.tiering.setting(broker_keys::MILENA_TIER_UPLOAD_INTERVAL_MS);
    let late_after = interval.saturating_mul(2).saturating_add(LATE_AFTER);
    for partition in partitions {
        let name = || format!("{}-{}", partition.topic, partition.index);
        if let Some(damage) = &partition.damage {
            problems.damage.insert(name(), damage.clone());
        }
        if let Some(reason) = &partition.unreadable {
            problems.unreadable.insert(name(), reason.clone());
        }
        let lag = || format_seconds(partition.lag_ms / 1000);
        let reason = match &partition.error {
            Some(error) if partition.is_awaiting_bucket => {
                problems.unavailable.insert(name(), error.clone());
                continue;
            }
            Some(error) if partition.is_in_conflict => {
                problems.conflicts.insert(name(), error.clone());
                continue;
            }
            Some(error) if partition.damage.as_ref() == Some(error) => continue,
            Some(error) if partition.is_leader => {
                problems.is_backup_broken = true;
                format!("{error} (upload lag {})", lag())
            }
            Some(error) => format!("a follower cannot read the bucket: {error}"),
            None if Duration::from_millis(partition.lag_ms) > late_after => {
                format!("upload lag {}; check the upload quota and open transactions", lag())
            }
            None => continue,
        };
        problems.uploads.insert(name(), reason);
    }
    for (topic, index, held) in broker.tiering.held_records() {
        let (first, last) = (held.offsets.start, held.offsets.end.plus(-1));
        let until = timestamp::write(held.until).unwrap_or_else(|| held.until.0.to_string());
        let loss = format!("offsets {first} to {last} will be deleted at {until}");
        problems.held_records.insert(format!("{topic}-{index}"), loss);
    }
    problems.uploads.extend(broker.tiering.unfinished_switch_offs());
    problems
}
