//! Links between two clusters whose clocks differ by an hour.

use milena_admin::mirror::options::LinkOptions;
use milena_admin::mirror::setup;
use milena_brokers::plan::Fault;
use milena_client::admin::{Admin, NewTopic};
use milena_cluster::metadata::image::{MILENA_VERSION, OWN_FORMATS_LEVEL};
use milena_cluster::mirror::commands::MirrorCommand;
use milena_protocol::ids::NodeId;
use milena_reports::command::{Command, execute};
use milena_reports::mirror::{MirrorsQuery, NodeMirrors};
use milena_reports::status::query;

use crate::machines::{Machines, connect, servers, until};
use crate::sync_order::{create, upgrade};

const HOUR_MS: i64 = 3_600_000;
const LINK: &str = "link";

fn options(source: usize, topic: &str, copies_quotas: bool) -> LinkOptions {
    LinkOptions {
        bootstrap: Some(servers(source..source + 1)),
        topics: Some(vec![topic.to_owned()]),
        copies_quotas: Some(copies_quotas),
        ..LinkOptions::default()
    }
}

async fn report(admin: &Admin) -> NodeMirrors {
    query(admin, NodeId(1), &MirrorsQuery("")).await.unwrap().unwrap()
}

/// Returns two clusters. The second has the later clock, and mirrors the topic `a` of the first.
async fn link(machines: &Machines) -> (Admin, Admin) {
    machines.inflict(Fault::Jump(1, HOUR_MS)).await;
    let (east, west) = (connect(0..1).await, connect(1..2).await);
    for (admin, topic) in [(&east, "a"), (&west, "b")] {
        upgrade(admin, MILENA_VERSION, OWN_FORMATS_LEVEL).await;
        create(admin, NewTopic::new(topic)).await;
    }
    setup::create(&west, LINK, &options(0, "a", true), false, &mut |_| ()).await.unwrap();
    (east, west)
}

async fn fail_over(admin: &Admin) {
    let (link, topics, lags) = (LINK.to_owned(), Vec::new(), Default::default());
    let failover = MirrorCommand::Failover { link, topics, lags, is_forced: false };
    execute(admin, &Command::Mirror(failover)).await.unwrap();
    until("the failover", async || report(admin).await.links[LINK].link.is_switched.then_some(()))
        .await;
}

#[test]
fn each_command_ranks_its_link_after_the_opposite_one() {
    Machines::simulate(&[0..1, 1..2], async |machines| {
        let (east, west) = link(&machines).await;
        let rank = async |admin, name: &str| report(admin).await.links[name].link.access_rank;
        let first = rank(&west, LINK).await;
        for (name, topic, copies) in [("created", "b", true), ("altered", "c", false)] {
            setup::create(&east, name, &options(1, topic, copies), false, &mut |_| ())
                .await
                .unwrap();
            setup::alter(&east, name, &options(1, topic, true), false, &mut |_| ()).await.unwrap();
            assert_eq!(rank(&east, name).await, first + 1, "{name}");
        }
        fail_over(&west).await;
        setup::reverse(&east, LINK, &options(1, "a", true), false, &mut |_| ()).await.unwrap();
        assert_eq!(rank(&east, LINK).await, first + 1);
    });
}

/// Its age decides whether the source may have removed tombstones since.
#[test]
fn a_reversal_dates_the_promotion_by_its_own_clock() {
    Machines::simulate(&[0..1, 1..2], async |machines| {
        let (east, west) = link(&machines).await;
        fail_over(&west).await;
        // Ten minutes pass in both clusters.
        for host in 0..2 {
            machines.inflict(Fault::Jump(host, HOUR_MS / 6)).await;
        }
        setup::reverse(&east, LINK, &options(1, "a", true), false, &mut |_| ()).await.unwrap();
        let report = report(&east).await;
        let age_ms = report.now - report.links[LINK].topics["a"].entry.created_at;
        assert!((HOUR_MS / 6..HOUR_MS / 3).contains(&age_ms), "it is {age_ms} ms old");
    });
}
