//! `milena group list`.

use std::io::Write;
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use milena_admin::groups::lag;
use milena_admin::groups::{self, GroupListing, list_all};
use milena_client::admin::{Admin, ListedGroup};
use milena_client::consumer::Isolation;
use milena_reports::lag::PartitionLag;
use milena_runtime::system::clock::WallClock;
use serde_json::json;
use tokio::time::timeout;

use crate::connect::Connect;
use crate::output::{CliResult, ensure_complete, write_json};
use crate::table::Table;

/// The maximum number of groups whose offsets are requested concurrently.
const MAX_REQUESTS: usize = 32;
/// How long to wait for offsets. Without them, a group is listed without its lag.
const LAG_TIMEOUT: Duration = Duration::from_secs(4);

/// The arguments of `milena group list`.
#[derive(Args, Clone, Debug)]
pub struct List {
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(arguments: &List, out: &mut impl Write) -> CliResult {
    let (GroupListing { groups, missing }, lags) = arguments.connect.run(async |admin| {
        let listing = list_all(&admin).await?;
        let lags = lags(&admin, &listing.groups).await;
        Ok((listing, lags))
    })?;
    let whole = ensure_complete(&missing, "the groups that it coordinates are missing");
    if arguments.json {
        let told: Vec<_> = groups
            .iter()
            .zip(&lags)
            .map(|(group, lag)| {
                json!({
                    "group": group.group,
                    "state": group.state,
                    "kind": group.kind,
                    "protocol_type": group.protocol_type,
                    "lag": lag.offsets,
                    "lag_is_upper_bound": lag.is_upper_bound(),
                    "lag_is_partial": lag.is_partial(),
                })
            })
            .collect();
        write_json(&told, out)?;
        return whole;
    }
    if groups.is_empty() && whole.is_ok() {
        writeln!(out, "there are no groups; a consumer with a `group.id` creates one")?;
        return Ok(());
    }
    let mut table = Table::new(&["GROUP", "STATE", "KIND", ">LAG"]);
    for (group, lag) in groups.iter().zip(lags) {
        let lag = lag.format();
        table.row([group.group.clone(), group.state.clone(), group.kind.clone(), lag]);
    }
    if !groups.is_empty() {
        table.write("", out)?;
    }
    whole
}

/// Returns the total lag of each group.
async fn lags(admin: &Admin, groups: &[ListedGroup]) -> Vec<lag::LagTotal> {
    let (mut partitions, mut counts) = (Vec::new(), Vec::new());
    for batch in groups.chunks(MAX_REQUESTS) {
        let requests = batch.iter().map(|group| timeout(LAG_TIMEOUT, progress(admin, group)));
        for response in join_all(requests).await {
            let found = response.ok().flatten().unwrap_or_default();
            counts.push(found.len());
            partitions.extend(found);
        }
    }
    // One request to each leader for all groups. A failure leaves the ranges unknown.
    let ranges = lag::add_ranges(admin, &mut partitions, Isolation::ReadUncommitted);
    let _ = timeout(LAG_TIMEOUT, ranges).await;
    // Only a fetch shows whether a small lag is nothing but transaction markers.
    let small = partitions.iter_mut().filter(|lag| lag.may_be_only_markers()).collect();
    let ages = lag::add_ages(admin, small, Isolation::ReadUncommitted, WallClock.now());
    let _ = timeout(LAG_TIMEOUT, ages).await;
    let mut partitions = partitions.into_iter();
    let totals = counts.into_iter().map(|count| {
        let own: Vec<PartitionLag> = partitions.by_ref().take(count).collect();
        lag::summarize(admin.client(), &own)
    });
    totals.collect()
}

/// Returns the partitions in which a group has an offset or a consumer.
async fn progress(admin: &Admin, group: &ListedGroup) -> Option<Vec<PartitionLag>> {
    let described = groups::describe(admin, &group.group).await.ok()?.group;
    lag::progress(admin, &described).await.ok()
}
