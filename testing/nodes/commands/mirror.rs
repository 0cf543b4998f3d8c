//! `milena mirror` between two single nodes.

use milena_client::producer::{NewRecord, Producer};
use milena_harness::client::{connect, transactional_producer};
use milena_harness::command::{
    CommandLine, assert_contains, assert_exit, milena_line, stdout, stdout_of,
};
use milena_harness::process::broker::{Broker, until};
use serde_json::{Value, json};

/// A source with topics `a` and `b`, and a destination whose link `l` has copied them.
fn linked() -> (Broker, Broker) {
    let (source, destination) = (Broker::start(&[]), Broker::start(&[]));
    source.run("topic create a b --partitions 1");
    source.run_with_input("topic produce a", "1\n2\n");
    let create = format!("mirror create l --from {}", source.process.address);
    destination.assert_prints(&create, &["link l is created: 2 topics"]);
    catch_up(&destination, "l");
    (source, destination)
}

fn catch_up(destination: &Broker, link: &str) -> Value {
    destination.json(&format!("mirror status {link} --wait --timeout 60"))
}

fn await_records(broker: &Broker, options: &str, expected: &str) {
    until("the records arrive", || broker.run(&format!("topic consume -e {options}")) == expected);
}

async fn write_transaction(producer: &Producer, value: &'static str, topics: &[&str]) {
    producer.begin_transaction().unwrap();
    for topic in topics {
        producer.send(NewRecord::new(*topic).value(value)).await.unwrap().wait().await.unwrap();
    }
}

#[test]
fn a_promotion_and_its_reversal_lose_nothing() {
    let (east, west) = linked();
    assert_eq!(catch_up(&west, "l")["lag"]["records"], 0);
    west.assert_prints("mirror status l", &["link l: mirroring", "a failover loses"]);
    assert_eq!(west.json("mirror verify l")["partitions"][0]["equal_records"], 2);

    west.assert_prints("mirror promote l", &["promoted 2 topics", "A Milena source"]);
    west.assert_prints("mirror promote l", &["nothing to do"]);
    east.assert_prints("mirror list", &["a: taken over by link l"]);
    east.assert_fails("mirror promote l", &["this cluster is the source of link"]);
    west.run_with_input("topic produce a", "3\n");
    west.run("mirror verify l");

    let backwards = format!("mirror reverse l --from {}", east.process.address);
    west.assert_fails(&backwards, &["against the former source"]);
    let reverse = format!("mirror reverse back --from {}", west.process.address);
    east.assert_prints(&reverse, &["link back is reversed: 2 topics"]);
    east.assert_prints(&reverse, &["nothing to do"]);
    catch_up(&east, "back");
    east.run("mirror promote back");
    east.run_with_input("topic produce a", "4\n");
    assert_eq!(east.run("topic consume a -e"), "1\n2\n3\n4\n");
    west.assert_prints("mirror release", &["writable again: a, b"]);
    west.assert_prints("mirror release", &["nothing to do"]);
}

#[test]
fn commands_can_be_repeated_and_name_a_mix_up() {
    let (source, destination) = linked();
    let (from, to) = (&source.process.address, &destination.process.address);
    destination.assert_prints(&format!("mirror create l --from {from}"), &["nothing to do"]);
    destination.assert_fails(&format!("mirror create l --from {from} --acls"), &["mirror alter l"]);
    destination.assert_fails(&format!("mirror create m --from {to}"), &["destination"]);
    source.assert_fails(&format!("mirror create m --from {to}"), &["mixed up"]);
    source.assert_fails("mirror failover l", &["run the command against the destination"]);
    destination.assert_fails("mirror release", &["destination of link l"]);
    destination.assert_fails("mirror pause l --topic c", &["\"c\" is not a topic of link l"]);
    destination.assert_fails("mirror delete l", &["--delete-mirrors"]);
    for command in ["alter l --rate 1MB", "pause l", "resume l", "delete l --delete-mirrors"] {
        let line = format!("mirror {command}");
        assert_eq!(destination.json(&line)["is_changed"], true, "{line}");
        destination.assert_prints(&line, &["nothing to do"]);
    }
}

#[test]
fn verify_fails_for_missing_and_for_other_records() {
    let (source, destination) = linked();
    destination.run("mirror pause l");
    source.run_with_input("topic produce a", "3\n");
    source.run("topic delete b");
    source.run("topic create b --partitions 1");
    let output = destination.output("mirror verify l");
    assert_exit(&output, 1, &["2 of 2 partitions"]);
    let expected =
        ["a-0: offsets 2 to 2 are not copied", "b-0: the topic was deleted and recreated"];
    assert_contains(&stdout(&output), &expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promotion_that_times_out_is_cancelled() {
    let (source, destination) = linked();
    let producer = transactional_producer(&connect(&source.process.address).await, "p").await;
    write_transaction(&producer, "open", &["a"]).await;
    destination
        .assert_fails("mirror promote l --timeout 2", &["cancelled", "source accepts writes"]);
    destination.assert_prints("mirror promote --help", &["Cancels the promotion after"]);
    source.run_with_input("topic produce b", "1\n");
    source.run("topic create later");
    until("the link takes new topics", || destination.succeeds("mirror status l --topic later"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failover_names_torn_transactions_and_the_lost_records_can_be_exported() {
    let (east, west) = linked();
    let producer = transactional_producer(&connect(&east.process.address).await, "p").await;
    write_transaction(&producer, "torn", &["a", "b"]).await;
    east.run_with_input("topic produce a", "shared\n");
    await_records(&west, "a --uncommitted", "1\n2\ntorn\nshared\n");
    west.run("mirror pause l --topic a");
    producer.commit_transaction().await.unwrap();
    write_transaction(&producer, "aborted", &["a"]).await;
    producer.abort_transaction().await.unwrap();
    east.run_with_input("topic produce a", "lost\n");
    await_records(&west, "b --committed", "torn\n");

    let report = west.json("mirror failover l");
    let torn = &report["aborted_transactions"][0];
    let partitions = json!([torn["aborted_in"], torn["committed_in"]]);
    assert_eq!(partitions, json!([["a-0"], ["b-0"]]), "{report}");
    west.assert_prints("mirror failover l", &["nothing to do", "Torn transactions"]);

    east.run(&format!("mirror reverse back --from {}", west.process.address));
    catch_up(&east, "back");
    east.run("mirror verify back");
    let status = east.run("mirror status back");
    let export = status.split('`').find(|it| it.starts_with("milena mirror export")).unwrap();
    let lines = stdout_of(&mut milena_line(export.trim_start_matches("milena ")));
    west.run_with_input("topic produce a --input json", lines);
    assert_eq!(west.run("topic consume a --committed -e"), "1\n2\nshared\ntorn\nlost\n");
}

fn reverse(link: &str, promoted: &Broker) -> String {
    format!("mirror reverse {link} --from {}", promoted.process.address)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_that_is_open_during_a_reversal_cannot_commit() {
    let (east, west) = linked();
    let client = connect(&east.process.address).await;
    let producer = transactional_producer(&client, "p").await;
    write_transaction(&producer, "open", &["a"]).await;
    await_records(&west, "a --uncommitted", "1\n2\nopen\n");
    west.run("mirror failover l");
    east.run("topic create own --partitions 1");
    let unrelated = transactional_producer(&client, "q").await;
    write_transaction(&unrelated, "kept", &["own"]).await;

    let output = east.output(&reverse("back", &west));
    assert!(producer.commit_transaction().await.is_err(), "a lost commit is acknowledged");
    assert_exit(&output, 0, &["abort the open transaction of \"p\""]);
    unrelated.commit_transaction().await.unwrap();
    catch_up(&east, "back");
    east.run("mirror verify back");
}

#[test]
fn a_reversal_leaves_the_other_clusters_own_topics_alone() {
    let (east, west) = (Broker::start(&[]), Broker::start(&[]));
    east.run("topic create app1 --partitions 1");
    west.run(&format!("mirror create l --from {} --topics app.* --groups g", east.process.address));
    west.run("mirror promote l");
    west.run("topic create app2 own --partitions 1");

    let reversed = east.json(&reverse("back", &west));
    assert_eq!(reversed["topics"], json!({"app1": 1, "app2": 1}));
    assert_eq!(catch_up(&east, "back")["settings"]["groups"], json!(["g"]));
    east.run("mirror promote back");
    west.run_with_input("topic produce own", "1\n");
}

#[test]
fn two_links_are_reversed_one_by_one() {
    let (east, west) = (Broker::start(&[]), Broker::start(&[]));
    east.run("topic create a b --partitions 1");
    for name in ["a", "b"] {
        west.run(&format!("mirror create {name} --from {} --topics {name}", east.process.address));
        west.run(&format!("mirror failover {name}"));
        let reversed = east.json(&reverse(name, &west));
        assert_eq!(json!([reversed["topics"], reversed["skipped_topics"]]), json!([{name: 1}, {}]));
    }
}

#[test]
fn a_round_trip_keeps_the_archive_and_the_retention_of_both_clusters() {
    let (east, west) = (Broker::start(&[]), Broker::start(&[]));
    east.run("topic create a --partitions 1 --config retention.ms=3600000");
    east.run_with_input("topic produce a", "x\n".repeat(100));
    west.run(&format!("mirror create l --from {} --keep-history", east.process.address));
    catch_up(&west, "l");
    east.run("topic trim a --before 90");
    west.run("mirror promote l");
    east.run(&reverse("back", &west));
    catch_up(&east, "back");
    west.run("mirror delete l");
    east.run("mirror promote back");

    let without = format!("{} --keep-history=false --dry-run", reverse("l", &east));
    let losses = ["delete offsets 0 to 89 of a-0", "change retention.ms of a from -1 to 3600000"];
    west.assert_prints(&without, &losses);
    west.run(&reverse("l", &east));
    assert_eq!(catch_up(&west, "l")["settings"]["keeps_history"], true);
    assert_eq!(west.run("topic consume a -e").lines().count(), 100);
}

#[test]
fn the_plan_for_a_deleted_link_has_only_its_former_mirrors_and_changes_nothing() {
    let (east, west) = linked();
    west.run("mirror failover l");
    west.run("mirror delete l");
    west.run("topic create own --partitions 1");
    east.run_with_input("topic produce a", "3\n4\n");
    let plan = ["truncate a-0: offsets 2 to 3", "keep-history=true", "2 topics", "not inherited"];
    east.assert_prints(&format!("{} --dry-run", reverse("back", &west)), &plan);
    east.run_with_input("topic produce a", "5\n");
}

#[test]
fn a_link_without_mirrors_neither_catches_up_nor_is_promoted() {
    let (source, destination) = (Broker::start(&[]), Broker::start(&[]));
    destination.run(&format!("mirror create l --from {} --keep-history", source.process.address));
    catch_up(&destination, "l");
    destination.assert_fails("mirror promote l", &["no mirror to promote"]);
    let alter = "mirror alter l --keep-history=false --yes";
    destination.assert_prints(alter, &["delete the records that the source has deleted"]);

    destination.run("topic create a --partitions 1");
    source.run("topic create a --partitions 1");
    until("the topic is skipped", || !destination.succeeds("mirror status l --wait --timeout 60"));
    destination.assert_fails("mirror status l --wait --timeout 60", &["skips 1 topic"]);
}

#[test]
fn a_failed_over_topic_that_the_source_has_deleted_is_left_out() {
    let (source, destination) = linked();
    destination.assert_prints("mirror failover l --topic b", &["failed over 1 topic"]);
    source.run("topic delete b");
    destination.assert_prints("mirror verify l", &["b: it is writable here"]);
    destination.assert_prints("mirror failover l", &["failed over 1 topic"]);
}
