//! A follower that becomes the leader while it cannot read its token.

use milena_cluster::tier::{Change, TierPartition, Writer};
use milena_harness::command::CommandLine;
use milena_harness::files::files_ending;
use milena_harness::process::broker::{batch, until};
use milena_harness::process::cluster::topic;
use milena_protocol::api::describe_node_status::DescribeNodeStatusRequest;
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_reports::status::StatusKind;
use milena_reports::tier::FlushReport;
use milena_tier::store::{self, Credentials, StoreUrl};
use milena_tier::{TierWriter, load_manifest};

use super::fixture::{KEPT, Tiered};

/// Removes the first record from the manifest, as a copy of the leader would.
fn trim_in_bucket(tiered: &Tiered) {
    let topic_id = topic(&mut tiered.connect(), "t").topic_id;
    let partition = TierPartition { topic_id, index: PartitionIndex(0) };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let url = StoreUrl::parse(&tiered.url()).unwrap();
        let store = store::open(&url, &Credentials::default()).unwrap();
        let fence = load_manifest(&*store, partition, None).await.unwrap().unwrap().fence;
        let writer = TierWriter::claim(store, partition, "t", Writer { fence, id: 1 }).await;
        writer.unwrap().commit(&Change::Expire { log_start: Offset(1) }).await.unwrap();
    });
}

#[test]
fn a_new_leader_is_awaited_by_a_running_flush_and_follows_no_trim_without_its_token() {
    // The old leader must not notice the second writer in an audit.
    let mut tiered = Tiered::start(2, &["milena.tier.upload.interval.ms=3600000"]);
    tiered.create(&KEPT);
    tiered.write(batch(&[1, 2]));
    tiered.run("tier flush");
    for token in files_ending(&files_ending(&tiered.bucket().join("cluster/writers"), "")[0], "") {
        if token.file_name().is_some_and(|name| name.len() == 1) {
            // A node that finds no token writes it again.
            until("an unreadable token", || {
                std::fs::remove_file(&token).and_then(|()| std::fs::create_dir(&token)).is_ok()
            });
        }
    }
    trim_in_bucket(&tiered);

    let follower = tiered.first_follower();
    let mut connection = tiered.cluster.node(follower).connect();
    let flush = DescribeNodeStatusRequest { kind: StatusKind::TierFlush as i8, name: "t".into() };
    // The response waits for the token, and the follower becomes the leader meanwhile.
    connection.send(&flush, 0);
    tiered.cluster.reassign("t", &[follower]);
    until("the comparison with the bucket", || {
        let response = connection.receive::<DescribeNodeStatusRequest>(0);
        let report: FlushReport = serde_json::from_slice(&response.report).unwrap();
        connection.send(&flush, 0);
        report.topics["t"].led.get(&0).is_some_and(|led| {
            assert_eq!((led.log_start, led.committed_end), (0, 2));
            led.obstacle.as_ref().is_some_and(|it| it.contains("cluster/writers"))
        })
    });
}
