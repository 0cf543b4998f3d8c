//! Links between two single nodes, through the REST API, the health check, metrics and the console.

use milena_client::producer::NewRecord;
use milena_harness::background::Background;
use milena_harness::client::{connect, transactional_producer};
use milena_harness::command::{CommandLine, assert_contains, milena_line};
use milena_harness::process::broker::{until, until_some};
use milena_harness::rest_client::{Reply, Rest, metric, schema};
use serde_json::{Value, json};

use crate::commands::confirmation::agree_after;
use crate::rest::fixture::{
    add_acl, assert_response, confirm, each, post, preview_of, produce_json, resource, start,
    start_with_authorizer, text,
};

const LINK: &str = "/links/east";
const PAGE: &str = "/console/cluster/mirroring/east";

fn produce(rest: &Rest, topic: &str) {
    produce_json(rest, topic, &json!({"value": text("tea"), "partition_id": 0}));
}

fn new_link(source: &Rest) -> Value {
    json!({"link_name": "east", "settings": {"bootstrap": source.process.address}})
}

/// Returns a source with one record in `orders`, once the destination has copied that.
pub fn linked_source(destination: &Rest) -> Rest {
    let source = start("orders", 1);
    produce(&source, "orders");
    change(destination, "/links", &new_link(&source), 201);
    until_end_offset(destination, LINK, 1);
    source
}

/// Posts a change, and compares the response with the OpenAPI document.
#[track_caller]
fn change(rest: &Rest, path: &str, body: &Value, expected: u16) -> Value {
    let (status, response) = post(rest, path, body);
    assert_eq!(status, expected, "{path}: {response}");
    assert_documented(rest, ("post", path), status, &response);
    response
}

#[track_caller]
fn assert_documented(rest: &Rest, (method, path): (&str, &str), status: u16, body: &Value) {
    let (_, document) = rest.get("/openapi.json");
    let path = path.replace("east", "{link_name}").replace("west", "{link_name}");
    let operation = &document["paths"][format!("/v3/clusters/{{cluster_id}}{path}")][method];
    let content = &operation["responses"][status.to_string()]["content"]["application/json"];
    assert_eq!(schema::faults(&document, &content["schema"], body), [""; 0], "{path}: {body}");
}

fn until_end_offset(rest: &Rest, link: &str, end: i64) {
    until("the mirror has caught up", || {
        let mirrors = resource(rest, &format!("{link}/mirrors"));
        let partition = &mirrors["data"][0]["partitions"][0];
        partition["end_offset"] == end && partition["state"] == "mirroring"
    });
}

fn until_state(rest: &Rest, state: &str) {
    until(&format!("the link is {state}"), || resource(rest, LINK)["state"] == state);
}

/// Waits for a finding in one of the lists of the health check.
fn finding(rest: &Rest, list: &str, kind: &str) -> Value {
    until_some(kind, || {
        let health = resource(rest, "/health");
        health[list].as_array().unwrap().iter().find(|it| it["kind"] == kind).cloned()
    })
}

#[test]
fn a_link_is_paused_promoted_and_deleted() {
    let west = Rest::start();
    assert!(!west.page("/metrics").contains("milena_mirror"));
    assert_contains(&west.page("/console/cluster/mirroring"), &["No links"]);
    let east = linked_source(&west);
    change(&west, "/links", &new_link(&east), 200);
    for path in ["/links", LINK, "/links/east/mirrors"] {
        assert_documented(&west, ("get", path), 200, &resource(&west, path));
    }
    assert_eq!(metric(&west.process, r#"milena_mirror_copied_records_total{link="east"}"#), 1.0);
    assert_eq!(metric(&west.process, r#"milena_mirror_source_up{link="east"}"#), 1.0);
    let lag = r#"milena_mirror_lag_records{link="east",topic="orders"} 0"#;
    assert_contains(&west.page("/metrics"), &[lag]);
    assert_contains(&west.page("/console/cluster/mirroring"), &[PAGE]);
    assert_contains(&west.page(PAGE), &["A failover would lose", "/console/topics/orders"]);
    assert_contains(&west.page("/console/topics/orders"), &["read-only mirror of link east"]);
    west.create("local", 1);
    produce(&west, "local");
    assert_response(
        &west.submit("/console/topics/local/records/copy", "target=orders"),
        400,
        "east",
    );

    let altered = west.json("PATCH", &west.at(LINK), r#"{"settings": {"connections": 2}}"#);
    assert_eq!(altered.0, 200, "{altered:?}");
    assert_eq!(resource(&west, LINK)["settings"]["connections"], 2);
    assert_eq!(
        post(&west, "/links/east/mirrors:failover", &json!({"mirror_topic_names": []})).0,
        400
    );
    assert_eq!(west.call("DELETE", &west.at(LINK), "").status, 400);
    change(&west, "/links/east/mirrors:pause", &json!({}), 200);
    assert_eq!(finding(&west, "hints", "paused mirrors")["which"], json!(["link east"]));
    produce(&east, "orders");
    assert_response(&confirm(&west, (PAGE, "resume"), PAGE, "command=resume"), 303, "");
    until_end_offset(&west, LINK, 2);

    change(&west, "/links/east/mirrors:promote", &json!({}), 202);
    until_state(&west, "promoted");
    assert_eq!(each(&resource(&east, "/links")["fences"], "topic"), ["orders"]);
    assert_contains(&east.page("/console/topics/orders"), &["has taken this topic over"]);
    assert_eq!(change(&east, "/fences:release", &json!({}), 200)["topics"], json!(["orders"]));
    assert_eq!(west.call("DELETE", &west.at(LINK), "").status, 200);
    assert_eq!(west.call("DELETE", &west.at(LINK), "").status, 404);
    assert_eq!(west.get(&west.at("/topics/orders")).0, 200);
}

/// Confirms the failover, again if a late report has changed its preview.
fn confirm_failover(rest: &Rest, name: &str) -> Reply {
    let fields = format!("command=failover&name={name}");
    let reply = || confirm(rest, (PAGE, "failover"), PAGE, &fields);
    until_some("a current preview", || Some(reply()).filter(|it| it.status != 409))
}

#[test]
fn a_failover_is_held_to_the_loss_that_its_question_states() {
    let west = Rest::start();
    let east = linked_source(&west);
    let until_lag = |records: i64, is_lower_bound: bool| {
        until("the lag", || {
            let lag = resource(&west, LINK)["lag"].take();
            lag["records"] == records && lag["is_lower_bound"] == is_lower_bound
        });
    };
    change(&west, "/links/east/mirrors:pause", &json!({}), 200);
    until_state(&west, "paused");
    until_lag(0, false);
    let (succeeded, shown) = agree_after(west.process.command("mirror failover east"), || {
        produce(&east, "orders");
        until_lag(1, false);
    });
    assert!(!succeeded && shown.contains("a failover now loses"), "{shown}");

    let stated = ["would lose 1 record now", "known lag of up to 2 records"];
    let page = until_some("the accepted lag", || {
        Some(west.page(PAGE)).filter(|page| stated.iter().all(|it| page.contains(it)))
    });
    drop(east);
    until_lag(1, true);
    let fields = format!("command=failover&name=east&{}", preview_of(&page, "failover"));
    assert_response(&west.submit(PAGE, &fields), 409, "A failover would lose 1 record, and");
    assert_response(&confirm_failover(&west, "east"), 303, "");
}

#[test]
fn late_writes_after_a_failover_are_reported_and_kept_by_a_reversal() {
    let west = Rest::start();
    let east = linked_source(&west);
    assert_response(&confirm_failover(&west, "west"), 400, "to switch this link");
    assert_response(&confirm_failover(&west, "east"), 303, "");
    until_state(&west, "failed_over");
    change(&west, "/links/east/mirrors:failover", &json!({}), 200);
    produce(&east, "orders");
    let late = finding(&west, "warnings", "promoted topics with records at the former source");
    assert_eq!(late["which"], json!(["orders of link east: 1 offset"]));

    let (from, cut) = (&west.process.address, "truncate orders-0: offsets 1 to 1");
    let (path, form) = ("/console/cluster/reversal", format!("name=west&from={from}"));
    let preview = preview_of(&east.submit(path, &form).body, "reverse");
    assert_response(&east.submit(path, &format!("{form}&{preview}&confirmation=typo")), 400, cut);
    let dry_run = json!({"settings": {"bootstrap": from}, "validate_only": true});
    let planned = change(&east, "/links/west/mirrors:reverse", &dry_run, 200);
    assert_contains(&planned["plan"].to_string(), &[cut]);
    assert_eq!(east.get(&east.at("/links/west")).0, 404, "the dry run has created the link");
    assert_eq!(east.process.run("topic consume orders --exit"), "tea\ntea\n");
    let reversal = json!({"settings": {"bootstrap": from}});
    change(&east, "/links/west/mirrors:reverse", &reversal, 200);
    until("the tail is listed", || {
        let page = east.page("/console/cluster/mirroring/west");
        page.contains("milena mirror export --from-offset=1 ") && page.contains(".quarantined")
    });
}

#[test]
fn a_stopped_mirror_and_a_lost_source_are_reported() {
    let west = Rest::start();
    let east = linked_source(&west);
    assert_eq!(east.call("DELETE", &east.at("/topics/orders"), "").status, 204);
    let stopped = finding(&west, "findings", "mirrors with stopped partitions");
    let remedy = "milena mirror failover east --topic orders";
    assert_contains(&stopped["which"].to_string(), &[remedy]);
    assert_contains(&west.page(PAGE), &["Stopped partitions", remedy]);
    let series = r#"milena_mirror_stopped_partitions{link="east",reason="source_deleted"}"#;
    assert_eq!(metric(&west.process, series), 1.0);
    drop(east);
    finding(&west, "warnings", "links that cannot read their source");
    assert_contains(&west.page("/metrics"), &[r#"milena_mirror_source_up{link="east"} 0"#]);
}

/// `audit::http_routes` checks that every change is denied without Alter on the cluster.
#[test]
fn a_user_sees_and_deletes_only_the_topics_that_it_may() {
    let west = start_with_authorizer();
    west.create("orders-here", 1);
    let east = linked_source(&west);
    east.create("orders-here", 1);
    assert_eq!(east.call("DELETE", &east.at("/topics/orders"), "").status, 204);
    let kinds = ["mirrors with stopped partitions", "topics that a link skips"];
    finding(&west, "findings", kinds[0]);
    finding(&west, "warnings", kinds[1]);
    add_acl(&west, "User:* ALLOW ALTER CLUSTER kafka-cluster");
    add_acl(&west, "User:* DENY ALL TOPIC *");
    until("the topics are hidden", || west.get(&west.at("/topics/orders")).0 == 403);
    let deleted = west.call("DELETE", &west.at("/links/east?delete_mirrors=true"), "");
    assert!(deleted.status == 403 && !deleted.body.contains("orders"), "{deleted:?}");

    add_acl(&west, "User:* DENY ALTER CLUSTER kafka-cluster");
    until("changes are denied", || post(&west, "/fences:release", &json!({})).0 == 403);
    assert_eq!(post(&west, "/links", &new_link(&east)).0, 403);
    let routes = ["/health", "/links", LINK, "/links/east/mirrors"].map(|path| west.at(path));
    for path in routes.iter().map(String::as_str).chain(["/metrics", "/console", PAGE]) {
        let page = west.page(path);
        assert!(!page.contains("orders"), "{path}: {page}");
    }
    let health = west.process.output("cluster health --json").stdout;
    let health = String::from_utf8(health).unwrap();
    assert_contains(&health, &kinds);
    assert!(!health.contains("orders"), "{health}");
}

#[tokio::test]
async fn the_console_shows_the_transactions_that_a_failover_aborts() {
    let west = Rest::start();
    let east = linked_source(&west);
    let producer = transactional_producer(&connect(&east.process.address).await, "p").await;
    producer.begin_transaction().unwrap();
    producer.send(NewRecord::new("orders").value("open")).await.unwrap().wait().await.unwrap();
    until_end_offset(&west, LINK, 2);
    let page = confirm(&west, (PAGE, "failover"), PAGE, "command=failover&name=east");
    assert_response(&page, 200, "aborted in orders-0");
}

#[test]
fn the_console_names_the_groups_to_stop_before_a_promotion() {
    let west = Rest::start();
    let east = linked_source(&west);
    let consume = format!(
        "topic consume orders --group billing --offset beginning -b {}",
        east.process.address
    );
    let _consumer = Background::spawn(&mut milena_line(&consume));
    until("the group", || west.page(PAGE).contains("have members there: billing"));
}

#[test]
fn the_console_creates_a_link_and_marks_its_mirrors() {
    let (east, west, links) = (start("orders", 1), Rest::start(), "/console/cluster/mirroring");
    assert_response(&west.submit(links, "name=east&from=nowhere"), 400, "must be HOST:PORT");
    let form = format!("name=east&from={}&topics=orders,typo", east.process.address);
    let preview = west.submit(links, &format!("{form}&preview=yes"));
    assert_response(&preview, 200, "set cleanup.policy=delete for topic orders");
    assert_contains(&west.page(links), &["No links"]);
    assert_response(&west.submit(links, &form), 200, "matches nothing");
    assert_contains(&west.page("/console/topics"), &[">Mirror<"]);
    until("the pattern is reported", || west.page(PAGE).contains("matches nothing"));
}
