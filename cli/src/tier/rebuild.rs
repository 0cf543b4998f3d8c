//! `milena tier rebuild`.

use std::io::Write;
use std::ops::Range;
use std::time::{SystemTime, UNIX_EPOCH};

use clap::Args;
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp};
use milena_tier::TierError;
use milena_tier::backup::{
    ManifestRebuilder, RebuildReport, load_checkpoints, load_cluster, stored_partitions,
};
use milena_tier::store::Store;
use serde_json::{Value, json};

use super::bucket::{Bucket, failure};
use crate::connect::block_on;
use crate::output::{CliError, CliResult, print_failure, write_json};
use crate::table::printable;

/// The arguments of `milena tier rebuild`.
#[derive(Args, Clone, Debug)]
pub struct Rebuild {
    #[command(flatten)]
    bucket: Bucket,
    /// Rebuilds only the manifests of this topic.
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// Shows what the manifests would list, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Also writes the manifests with gaps in which a lost object may have had records.
    #[arg(long, conflicts_with = "dry_run")]
    i_accept_that_records_may_be_lost: bool,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
}

/// The name of each partition whose manifest was lost, and the result of its rebuild.
type Results = Vec<(String, Result<RebuildReport, TierError>)>;

pub fn run(arguments: &Rebuild, out: &mut impl Write) -> CliResult {
    let store = arguments.bucket.open()?;
    let results = block_on(rebuild(&*store, arguments))?;
    if arguments.json {
        write_json(&json!({ "partitions": results.iter().map(to_json).collect::<Vec<_>>() }), out)?;
    } else {
        write_results(&results, out)?;
    }
    let is_whole = |it: &RebuildReport| {
        it.missing.is_empty() && it.unused.is_empty() && (it.is_written || it.unverified.is_empty())
    };
    let is_whole = results.iter().all(|(_, result)| result.as_ref().is_ok_and(is_whole));
    if is_whole { Ok(()) } else { Err(CliError::PartialFailure) }
}

async fn rebuild(store: &dyn Store, arguments: &Rebuild) -> CliResult<Results> {
    let Some(cluster) = load_cluster(store).await.map_err(failure)? else {
        let reason = "no cluster has saved its metadata there; check the URL and its prefix";
        return Err(CliError::Cannot(reason.to_owned()));
    };
    let (mut topics, wanted) = (cluster.metadata.topics, arguments.topic.as_deref());
    topics.retain(|it| it.is_tiered() && wanted.is_none_or(|name| it.name.as_str() == name));
    if let Some(name) = wanted.filter(|_| topics.is_empty()) {
        return Err(CliError::Cannot(format!("the bucket has no tiered topic {name}")));
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let rebuilder = ManifestRebuilder {
        store,
        owner: cluster.owner,
        checkpoints: &load_checkpoints(store, cluster.owner).await.map_err(failure)?,
        now: Timestamp(now.as_millis() as i64),
        is_dry_run: arguments.dry_run,
        accepts_loss: arguments.i_accept_that_records_may_be_lost,
    };
    let mut results = Results::new();
    for topic in &topics {
        // A partition without objects loses its folder with its manifest, and one that is newer
        // than the saved metadata has only a folder.
        let stored = stored_partitions(store, topic.id).await.map_err(failure)?;
        let count = topic.partition_count as i32;
        let newer = stored.iter().map(|it| it.index).filter(|index| index.0 >= count);
        for index in (0..count).map(PartitionIndex).chain(newer) {
            let result = rebuilder.rebuild(topic, index).await.transpose();
            results.extend(result.map(|it| (format!("{}-{index}", topic.name), it)));
        }
    }
    Ok(results)
}

fn write_results(results: &Results, out: &mut impl Write) -> CliResult {
    if results.is_empty() {
        writeln!(out, "no manifest is lost, damaged or outdated")?;
    }
    let describe = |offsets: &Range<Offset>| match offsets.is_empty() {
        true => "no offsets".to_owned(),
        false => format!("offsets {} to {}", offsets.start, offsets.end.plus(-1)),
    };
    for (name, result) in results {
        let name = printable(name.clone());
        let report = match result {
            Ok(report) => report,
            Err(error) => {
                print_failure(printable(format!("{name}: {error}")));
                continue;
            }
        };
        let verb = if report.is_written { "lists" } else { "would list" };
        writeln!(out, "{name}: the new manifest {verb} {}", describe(&report.offsets))?;
        for missing in &report.missing {
            print_failure(format!(
                "{name}: no object has {}; unless the leader has them or has deleted them, trim \
                 the partition before offset {}",
                describe(missing),
                missing.end
            ));
        }
        for gap in &report.unverified {
            print_failure(format!(
                "{name}: no object has {}; unless compaction has removed them or the leader has \
                 them, they are lost, and consumers will not notice; look for deleted objects in \
                 the bucket's earlier versions",
                describe(gap)
            ));
        }
        if !report.is_written && !report.unverified.is_empty() {
            print_failure(format!(
                "{name}: nothing was changed; restore the objects, or add \
                 --i-accept-that-records-may-be-lost"
            ));
        }
        for key in &report.unused {
            print_failure(format!(
                "{name}: a damaged, superseded or expired object is set aside as {key}"
            ));
        }
    }
    Ok(())
}

fn to_json((name, result): &(String, Result<RebuildReport, TierError>)) -> Value {
    let range = |it: &Range<Offset>| json!({ "start": it.start.0, "end": it.end.0 });
    match result {
        Err(error) => json!({ "partition": name, "error": error.to_string() }),
        Ok(report) => json!({
            "partition": name,
            "offsets": range(&report.offsets),
            "missing": report.missing.iter().map(range).collect::<Vec<_>>(),
            "unverified": report.unverified.iter().map(range).collect::<Vec<_>>(),
            "unused": report.unused,
        }),
    }
}
