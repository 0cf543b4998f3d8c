//! `milena topic consume` on one node, and on three that each lead a partition. A test whose output
//! has an order writes to partition 0 only.

use milena_harness::command::{CommandLine, assert_exit};
use milena_harness::process::broker::until;
use milena_harness::process::cluster::Cluster;
use milena_harness::settings::{NO_FAILOVER, SPREAD_TOPICS};
use milena_seeds::is_long_run;
use serde_json::{Value, json};

use super::records::write_three_records;

fn three_nodes() -> Cluster {
    let mut cluster = Cluster::alone(&[&SPREAD_TOPICS[..], &NO_FAILOVER].concat());
    cluster.grow(2, &[&SPREAD_TOPICS[..], &NO_FAILOVER].concat());
    // Commands go to the first node, which is then not the active controller.
    cluster.nodes.reverse();
    cluster.run("topic create t");
    cluster
}

fn one_node() -> Cluster {
    let single = Cluster::alone(&[]);
    single.run("topic create t");
    single
}

/// Runs a test with the empty topic `t`. The quick tests leave out the single node.
fn on_one_and_three_nodes(test: impl Fn(&Cluster)) {
    if is_long_run() {
        test(&one_node());
    }
    test(&three_nodes());
}

/// As [`on_one_and_three_nodes`], for what the command decides by itself. The quick tests leave out
/// the three nodes.
fn on_any_cluster(test: impl Fn(&Cluster)) {
    test(&one_node());
    if is_long_run() {
        test(&three_nodes());
    }
}

#[test]
fn every_way_of_consuming_covers_all_partitions() {
    let shell = three_nodes();
    shell.run("group seek workers --share --topic t --to beginning");
    for (partition, lines) in ["a\nb\nc\n", "d\n", "e\nf\n"].into_iter().enumerate() {
        shell.run_with_input(&format!("topic produce t -p {partition}"), lines);
    }
    let consume = |options: &str| shell.run(&format!("topic consume t -f %s {options}"));
    for (runs, expected) in [
        (&["-e"][..], "abcdef"),
        (&["-c 6 --committed"], "abcdef"),
        (&["-e -o s@1h"], "abcdef"),
        (&["-e -o -1"], "cdf"),
        (&["-e -o 1"], "bcf"),
        (&["-e -p 2"], "ef"),
        (&["--group g -c 1", "--group g -c 3", "--group g -e", "--group g -e"], "abcdef"),
        (&["--share workers -c 1", "--share workers -e", "--share workers -e"], "abcdef"),
    ] {
        let mut values = String::from_iter(runs.iter().copied().map(consume)).into_bytes();
        values.sort_unstable();
        assert_eq!(String::from_utf8_lossy(&values), expected, "{runs:?}");
    }
}

#[test]
fn records_go_in_and_come_out() {
    on_one_and_three_nodes(|shell| {
        for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
            shell.run_with_input(
                &format!("topic produce t -p 0 -K : -H from={codec} -z {codec}"),
                "k:v\nplain\n",
            );
        }
        assert_eq!(
            shell.run_with_input("topic produce t -p 0 -Z -K : -v", ":\n"),
            "partition 0 offset 10\n"
        );
        let all = shell.run("topic consume t -e -Z -f %o|%k|%s|%h|%p|%t\\n");
        let lines: Vec<&str> = all.lines().collect();
        assert_eq!(lines.len(), 11);
        assert_eq!(lines[0], "0|k|v|from=none|0|t");
        assert_eq!(lines[9], "9|NULL|plain|from=zstd|0|t");
        assert_eq!(lines[10], "10|NULL|NULL||0|t");
        assert_eq!(shell.run("topic consume t -c 2"), "v\nplain\n");
        assert_eq!(shell.run("topic consume t -o -1 -e -Z"), "NULL\n");
        assert_eq!(shell.run("topic consume t -p 0 -o 8 -e -f %o,"), "8,9,10,");
        let record: Value = shell.json("topic consume t -c 1");
        assert_eq!(record["payload"], "v");
        assert_eq!(record["headers"], json!(["from", "none"]));
        // A time in the far future: no record is that young, and all are older.
        assert_eq!(shell.run("topic consume t -o s@99999999999999 -e"), "");
        assert_eq!(shell.run("topic consume t -o e@1 -o beginning"), "");
        assert!(shell.error("topic trim t -p 3 --all").contains("there is no partition 3"));
        let first = &shell.json("topic trim t --before-time 1")["partitions"][0]["first_offset"];
        assert_eq!(first, 0, "no record is that old");
        shell.run("topic trim t -p 0 --before 9");
        assert_eq!(shell.run("topic consume t -e -f %o,"), "9,10,");
        let late = shell.json("topic trim t --before-time 0s");
        assert_eq!(late["partitions"][0]["first_offset"], 11);
        shell.run_with_input("topic produce t -p 0", "one more\n");
        assert_eq!(shell.json("topic trim t --all")["partitions"][0]["first_offset"], 12);
    });
}

#[test]
fn consume_filters_by_key_and_header() {
    on_any_cluster(|shell| {
        write_three_records(shell);
        for (filter, expected) in [
            ("-k ann", "ac"),
            ("-k ann -k anna", "abc"),
            ("-k anna -c 1", "b"),
            ("-H via", "ab"),
            ("-H via=web", "a"),
            ("-H via -H new", "b"),
            ("-k ann -H via=app", ""),
        ] {
            assert_eq!(
                shell.run(&format!("topic consume t -e -f %s {filter}")),
                expected,
                "{filter}"
            );
        }
        assert_exit(&shell.output("topic consume t -e -k ann -g readers"), 2, &["cannot be used"]);
    });
}

#[test]
fn consume_filters_by_json_fields() {
    on_any_cluster(|shell| {
        let lines = "{\"total\":300,\"items\":[{\"sku\":\"A7\"}]}\ntext\n{\"total\":5}\n";
        shell.run_with_input("topic produce t -p 0", lines);
        let offsets =
            |filter: &str| shell.run(&format!("topic consume t -e -f %o --where {filter}"));
        assert_eq!(offsets("$.total>299&&items[0].sku='A7'"), "0");
        assert_eq!(offsets("total<9 -c 1"), "2");
        assert_exit(&shell.output("topic consume t -e --where total=>5"), 2, &["at character 6"]);
    });
}

#[test]
fn commands_take_iso_times_and_durations() {
    on_any_cluster(|shell| {
        write_three_records(shell);
        let between = "-o s@2100-01-02 -o e@2100-01-03T01:00:00+01:00";
        assert_eq!(shell.run(&format!("topic consume t -f %s {between}")), "b");
        assert_eq!(shell.run("topic consume t -e -f %s -o s@2h --timeout 1m"), "abc");
        assert!(
            shell.run("group seek g --topic t --to 2100-01-03 --json").contains("\"offset\": 2")
        );
    });
}

/// A group consumed from a terminal resumes from its offsets, and skips no record that was not
/// printed.
#[test]
fn a_group_goes_on_where_it_stands() {
    on_one_and_three_nodes(|shell| {
        shell.run_with_input("topic produce t -p 0", "1\n2\n3\n4\n");
        assert_eq!(shell.run("topic consume t --group g -c 2"), "1\n2\n");
        assert_eq!(shell.run("topic consume t --group g -e"), "3\n4\n");
        assert_eq!(shell.run("topic consume t --group g -e"), "");
        let described = shell.json("group describe g");
        assert_eq!(described["partitions"][0]["committed"], 4);
        assert_eq!(described["state"], "Empty");
        assert_eq!(shell.run("topic consume t --group late -o end -e"), "");
        assert!(shell.error("topic consume t --group g -o 2").contains("milena group seek"));
        assert!(shell.error("topic consume nowhere --group g").contains("milena topic list"));
        // The offsets can be set, so the last member has left.
        shell.run("group seek g --topic t --to 1");
        assert_eq!(shell.run("topic consume t --group g -e"), "2\n3\n4\n");
    });
}

/// `timeout`, service managers and containers send SIGTERM. The next member must not have to wait
/// for the stopped one's session to expire.
#[test]
fn a_group_is_left_at_each_signal_to_stop() {
    on_any_cluster(|shell| {
        shell.run_with_input("topic produce t -p 0", "1\n");
        for signal in ["INT", "TERM"] {
            let group = format!("g{signal}");
            let mut reader = shell.spawn(&format!("topic consume t --group {group}"));
            until("a record", || !reader.stdout().is_empty());
            reader.signal(signal);
            assert_eq!(reader.exit_code(), Some(0), "{signal}");
            let described = shell.json(&format!("group describe {group}"));
            assert_eq!(described["state"], "Empty", "{signal}");
            assert_eq!(described["partitions"][0]["committed"], 1, "{signal}");
        }
    });
}

/// A queue can be set up before its first member joins, without Apache Kafka's tools.
#[test]
fn a_share_group_is_prepared() {
    on_one_and_three_nodes(|shell| {
        shell.run_with_input("topic produce t -p 0", "a\nb\n");
        shell.run("group seek workers --share --topic t --to 1");
        assert_eq!(shell.run("topic consume t --share workers -c 1"), "b\n");
        let limit = || {
            let all = shell.json("group config workers");
            let is_limit = |it: &&Value| it["name"] == "share.delivery.count.limit";
            let found = all.as_array().unwrap().iter().find(is_limit).unwrap().clone();
            (found["value"].clone(), found["source"].clone())
        };
        shell.run("group config workers --set share.delivery.count.limit=3");
        assert_eq!(limit(), (json!("3"), json!("group")));
        shell.run("group config workers --unset share.delivery.count.limit");
        assert_eq!(limit().0, "5");
        assert!(
            shell.error("group config workers --set share.delivery=3").contains("share.delivery")
        );
    });
}

/// No record of a queue consumed from a terminal is duplicated or skipped.
#[test]
fn a_share_group_gives_each_record_once() {
    on_one_and_three_nodes(|shell| {
        shell.run_with_input("topic produce t -p 0", "old\n");
        assert!(shell.error("topic consume t --share g -e").contains("milena queue create t"));
        shell.run("group seek g --share --topic t --to end");
        assert_eq!(shell.run("topic consume t --share g -e"), "", "it begins with new records");
        shell.run_with_input("topic produce t -p 0", "1\n2\n3\n");
        assert_eq!(shell.run("topic consume t --share g -c 2"), "1\n2\n");
        assert_eq!(shell.run("topic consume t --share g -e"), "3\n");
        let described = shell.json("group describe g");
        assert_eq!(described["kind"], "share");
        assert_eq!(described["partitions"][0]["lag"], 0);
        shell.run("group seek g --topic t --to beginning");
        assert_eq!(shell.run("topic consume t --share g -e"), "old\n1\n2\n3\n");
        assert!(shell.error("topic consume t --share g --group h").contains("--group"));
        assert_eq!(shell.run("group delete g"), "g deleted\n");
    });
}
