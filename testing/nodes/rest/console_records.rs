//! The console's record pages: paging, search, whole records, the live tail, export and produce.

use std::process::Stdio;

use milena_harness::command::{assert_contains, milena_at};
use milena_harness::group_client::{init_producer, write_in_open_transaction};
use milena_harness::process::broker::{now_ms, until};
use milena_harness::process::cluster::Cluster;
use milena_harness::registry_client::{REGISTRY, register};
use milena_harness::rest_client::{Reply, Rest, call};
use milena_harness::settings::HTTP;
use serde_json::{Value, json};

use crate::queue_work::send;
use crate::rest::fixture::{
    add_acl, assert_response, preview_and_confirm, preview_of, produce_json, send_form, start,
    start_with_authorizer, text,
};

const RECORDS: &str = "/console/topics/orders/records";

fn page(rest: &Rest, suffix: &str) -> String {
    rest.page(&format!("{RECORDS}{suffix}"))
}

fn submit(rest: &Rest, suffix: &str, fields: &str) -> Reply {
    rest.submit(&format!("{RECORDS}{suffix}"), fields)
}

fn produce(rest: &Rest, record: &Value) {
    produce_json(rest, "orders", record);
}

/// Produces the values `#0#`, `#1#` and so on to three partitions in turn, at `second(number)`.
fn fill(rest: &Rest, count: usize, second: fn(usize) -> usize) {
    for number in 0..count {
        let time = format!("2026-01-01T00:{:02}:{:02}Z", second(number) / 60, second(number) % 60);
        let value = text(&format!("#{number}#"));
        produce(rest, &json!({"partition_id": number % 3, "timestamp": time, "value": value}));
    }
}

/// Returns the numbers of the values of `fill` that a page lists.
fn numbers(page: &str) -> Vec<usize> {
    page.split("<bdi>#").filter_map(|rest| rest.split_once('#')?.0.parse().ok()).collect()
}

/// Returns the query string of the link with this label.
fn link(page: &str, label: &str) -> Option<String> {
    let (before, _) = page.split_once(&format!("\">{label}</a>"))?;
    Some(before.rsplit_once(RECORDS)?.1.replace("&amp;", "&"))
}

fn export(rest: &Rest, query: &str) -> Vec<Value> {
    rest.call("GET", &format!("{RECORDS}/export?{query}"), "").lines()
}

fn stored(rest: &Rest) -> Value {
    rest.get(&rest.at("/topics/orders/partitions/0/records")).1["data"].clone()
}

#[test]
fn pages_lead_to_older_records_and_back() {
    let rest = start("orders", 3);
    fill(&rest, 120, |number| number);
    let first = page(&rest, "");
    assert_eq!(numbers(&first), Vec::from_iter((70..120).rev()));
    assert_eq!(link(&first, "Newer"), None);
    produce(&rest, &json!({"partition_id": 1, "value": text("#120#")}));
    let second = page(&rest, &link(&first, "Older").unwrap());
    assert_eq!(numbers(&second), Vec::from_iter((20..70).rev()));
    let last = page(&rest, &link(&second, "Older").unwrap());
    assert_eq!((numbers(&last).len(), link(&last, "Older")), (20, None));
    assert_eq!(numbers(&page(&rest, &link(&last, "Newer").unwrap())), numbers(&second));
}

#[test]
fn unordered_timestamps_neither_repeat_nor_skip_records() {
    let rest = start("orders", 3);
    fill(&rest, 130, |number| number * 37 % 11);
    for (query, label) in [("", "Older"), ("?from=oldest", "Newer"), ("?value=%23", "Older")] {
        let (mut next, mut seen) = (Some(query.to_owned()), Vec::new());
        while let Some(query) = next {
            let page = page(&rest, &query);
            seen.extend(numbers(&page));
            next = link(&page, label);
        }
        seen.sort_unstable();
        assert_eq!(seen, Vec::from_iter(0..130), "{query}");
    }
}

#[test]
fn a_backward_search_passes_records_that_each_fill_a_page() {
    let rest = start("orders", 1);
    produce(&rest, &json!({"value": text("#7#")}));
    (0..5).for_each(|_| produce(&rest, &json!({"value": text(&"x".repeat(600_000))})));
    let mut found = page(&rest, "?value=%237");
    while numbers(&found).is_empty() {
        found = page(&rest, &link(&found, "Older").expect("the search is not finished"));
    }
    assert_eq!(numbers(&found), [7]);
}

#[test]
fn a_typed_offset_or_time_wins_over_the_drop_down_list() {
    let rest = start("orders", 3);
    fill(&rest, 9, |number| number);
    assert_eq!(numbers(&page(&rest, "?from=newest&at=2")), [6, 7, 8]);
    assert_eq!(numbers(&page(&rest, "?from=oldest&at=2026-01-01+00:00:07")), [7, 8]);
    let invalid = rest.call("GET", &format!("{RECORDS}?at=soon&value=tea"), "");
    assert!(invalid.status == 400 && invalid.body.contains("value=\"tea\""), "{invalid:?}");
}

#[test]
fn a_search_ends_before_a_time_as_the_records_page_shows_it() {
    let rest = start("orders", 3);
    // The last record is late.
    fill(&rest, 10, |number| number % 9);
    assert_contains(&page(&rest, "/view?partition=2&offset=1"), &["2026-01-01 00:00:05.000 UTC"]);
    let before = "before=2026-01-01+00:00:05.000+UTC";
    let mut since = numbers(&page(&rest, &format!("?at=2026-01-01T00:00Z&{before}")));
    since.sort_unstable();
    assert_eq!(since, [0, 1, 2, 3, 4, 9]);
    let newest = page(&rest, &format!("?{before}"));
    assert_eq!(numbers(&newest), [4, 3, 2, 1, 0]);
    assert_eq!(numbers(&page(&rest, &link(&newest, "Newer").unwrap())), [9]);
    assert_eq!(export(&rest, before).len(), 6);
    let reversed = rest.call("GET", &format!("{RECORDS}?at=2026-01-02&{before}"), "");
    assert_response(&reversed, 400, "Enter a time after the start");
}

#[test]
fn a_copy_writes_exactly_the_previewed_records_once() {
    let rest = start("orders", 3);
    rest.create("replay", 1);
    fill(&rest, 12, |number| number);
    let search = "value=%231&target=replay";
    let preview = |expected: &str| {
        let response = submit(&rest, "/copy", search);
        assert_response(&response, 200, expected);
        format!("{search}&{}", preview_of(&response.body, "copy"))
    };
    let copied = || numbers(&rest.page("/console/topics/replay/records?from=oldest"));
    let confirmation = preview("Copy 3 records");
    produce(&rest, &json!({"partition_id": 1, "value": text("#100#")}));
    assert_eq!(copied(), [0; 0]);
    let mut statuses = std::thread::scope(|scope| {
        let confirm = || submit(&rest, "/copy", &confirmation).status;
        [scope.spawn(confirm), scope.spawn(confirm)].map(|it| it.join().unwrap())
    });
    statuses.sort_unstable();
    assert_eq!((statuses, copied()), ([303, 409], vec![1, 10, 11]));

    let outdated = preview("Copy 4 records");
    rest.process.run("topic trim orders --partition 2 --all");
    assert_response(&submit(&rest, "/copy", &outdated), 409, "Copy 3 records");
    assert_eq!(copied().len(), 3);
    assert_response(&submit(&rest, "/copy", "target=orders"), 400, "another topic");
}

#[test]
fn a_copy_that_the_target_would_reject_has_no_preview() {
    let rest = Rest::start_with(&[REGISTRY]);
    register(&rest.process, "checked-value", 1);
    rest.process.run("topic create orders --partitions 1 -c milena.schedule.max.ms=1d");
    produce(&rest, &json!({"key": text("k"), "value": text("first")}));
    send(&rest.process, "orders --delay 12h", &"x".repeat(200));
    let validated = "milena.value.schema.validation=id -c milena.schedule.max.ms=1d";
    for (target, setting, reason) in [
        ("segment", "internal.segment.bytes=200", "offset 1 of partition 0: the batch has"),
        ("compacted", "cleanup.policy=compact", "offset 1 of partition 0: Compacted topic"),
        ("plain", "cleanup.policy=delete", "does not allow delivery times"),
        ("small", "max.message.bytes=200", "offset 1 of partition 0: the batch has"),
        ("conditional", "milena.conditional.append=required", "only conditional appends"),
        ("checked", validated, "offset 0 of partition 0: its value has no schema id"),
    ] {
        rest.process.run(&format!("topic create {target} --partitions 1 -c {setting}"));
        assert_response(&submit(&rest, "/copy", &format!("target={target}")), 400, reason);
    }
}

#[test]
fn a_copy_that_fails_commits_no_record() {
    let rest = start("orders", 3);
    // Only the leader finds out that its compression makes this value too large.
    let settings = "-c compression.type=lz4 -c max.message.bytes=110";
    rest.process.run(&format!("topic create checked --partitions 3 {settings}"));
    let large = text("abcdefghijklmnopqrstuvwxyz0123456789");
    for (partition, value) in [(0, Value::Null), (1, large), (2, Value::Null)] {
        produce(&rest, &json!({"partition_id": partition, "key": text("k"), "value": value}));
    }
    let failed = preview_and_confirm(&rest, &format!("{RECORDS}/copy"), "target=checked");
    assert_eq!(rest.process.run("topic consume checked --exit --json"), "");
    assert_contains(&failed.body, &["Nothing was copied"]);
}

#[test]
fn a_start_offset_that_looks_like_a_time_is_pointed_out() {
    let rest = start("orders", 3);
    fill(&rest, 9, |number| number);
    let time = "2026-01-01T00:00:07Z";
    assert!(page(&rest, "?at=1767225607000").contains(&format!("<code>{time}</code>")));
    assert_eq!(numbers(&page(&rest, &format!("?at={time}"))), [7, 8]);
    assert!(!page(&rest, "?at=99").contains("looks like a time"));
}

#[test]
fn a_key_is_searched_where_clients_put_it_and_exported_from_everywhere() {
    let rest = start("orders", 12);
    for partition in 0..12 {
        let value = text(&format!("#{partition}#"));
        produce(&rest, &json!({"partition_id": partition, "key": text("anna")}));
        produce(&rest, &json!({"partition_id": partition, "key": text("ann"), "value": value}));
    }
    let found = page(&rest, "?exact_key=ann");
    let mut partitions = numbers(&found);
    partitions.sort_unstable();
    assert_eq!(partitions, [2, 3, 8], "those of murmur2, CRC-32 and FNV-1a");
    let everywhere = page(&rest, &link(&found, "search all partitions").unwrap());
    assert!(everywhere.contains("12 records of 24"), "{everywhere}");
    assert_eq!(export(&rest, "exact_key=ann").len(), 12);
}

#[test]
fn the_form_writes_to_the_partitions_that_hold_the_key() {
    let rest = start("orders", 12);
    let partitions_of = |value: Value| -> Vec<i64> {
        let records = export(&rest, "").into_iter().filter(|record| record["value"] == value);
        records.map(|record| record["partition_id"].as_i64().unwrap()).collect()
    };
    // Where librdkafka puts the key, and where no client does.
    for partition in [3, 0] {
        produce(&rest, &json!({"partition_id": partition, "key": text("ann"), "value": text("a")}));
    }
    assert_eq!(submit(&rest, "", "key=ann&value=b").status, 303);
    assert_eq!(partitions_of(text("b")), [3]);
    assert_eq!(submit(&rest, "", "key=ann&tombstone=yes").status, 303);
    assert_eq!(partitions_of(Value::Null), partitions_of(text("a")));
}

#[test]
fn uncommitted_records_are_marked_or_left_out() {
    let rest = start("orders", 1);
    let mut connection = rest.process.connect();
    let marks = |records: &[Value]| -> Value {
        records.iter().map(|it| it["transaction"].clone()).collect()
    };
    let states = || {
        let path = rest.at("/topics/orders/partitions/0/records?isolation_level=read_uncommitted");
        marks(rest.get(&path).1["data"].as_array().unwrap())
    };
    write_in_open_transaction(&mut connection, "first", "orders", now_ms());
    produce(&rest, &json!({"value": text("plain")}));
    assert_eq!(states(), json!(["pending", null]));
    assert_eq!(stored(&rest), json!([]));
    // The returning producer aborts its open transaction.
    init_producer(&mut connection, "first");
    write_in_open_transaction(&mut connection, "second", "orders", now_ms());
    until("the transaction is aborted", || states_of_page(&rest) == (1, 1));
    assert_eq!(states(), json!(["aborted", null, "pending"]));
    assert_eq!(marks(stored(&rest).as_array().unwrap()), json!([null]));
    assert_eq!(marks(&export(&rest, "")), json!([null, "pending"]));
    assert!(page(&rest, "/view?partition=0&offset=0").contains(">aborted<"));
    assert!(page(&rest, "/export?format=csv").contains(",pending\r\n"));
}

/// Returns the numbers of aborted and of pending records on the first page.
fn states_of_page(rest: &Rest) -> (usize, usize) {
    let page = page(rest, "");
    (page.matches(">aborted<").count(), page.matches(">pending<").count())
}

#[test]
fn the_command_line_imports_an_export_with_its_bytes() {
    let rest = start("orders", 1);
    rest.create("copy", 1);
    let headers = json!([{"name": "h", "value": "/w=="}, {"name": "h", "value": null}]);
    let binary = json!({"type": "BINARY", "data": "/wA="});
    produce(&rest, &json!({"key": binary, "value": text("{\"b\": 1.50, \"a\":1e999}")}));
    produce(&rest, &json!({"key": text(" [1,\n2]"), "headers": headers}));
    produce(&rest, &json!({"value": text("null")}));
    let run = |line: &str, input: Stdio| {
        let output = milena_at(&rest.process.address, line).stdin(input).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        output.stdout
    };
    let consume = |topic: &str| {
        run(&format!("topic consume {topic} -e --committed -f %T|%K|%k|%S|%s|%h"), Stdio::null())
    };
    let mut connection = rest.process.connect();
    write_in_open_transaction(&mut connection, "aborted", "orders", now_ms());
    init_producer(&mut connection, "aborted");
    until("the transaction is aborted", || states_of_page(&rest) == (1, 0));
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, page(&rest, "/export")).unwrap();
    run("topic produce copy --input json", file.reopen().unwrap().into());
    assert_eq!(consume("copy"), consume("orders"));
}

#[test]
fn rest_produces_a_record_as_it_returned_it_and_names_a_bad_header() {
    let rest = start("orders", 1);
    produce(&rest, &json!({"key": text("k"), "value": text("v")}));
    produce(&rest, &stored(&rest)[0]);
    assert_eq!(stored(&rest)[1]["value"], text("v"));
    for (record, expected) in [
        (json!({"headers": [{"name": "trace", "value": "a b"}]}), "header trace is not base64"),
        (json!({"key": {"type": "BINARY", "data": "%"}}), "the key is not base64"),
        (json!({"offset": 7}), "If-Match"),
    ] {
        let report = rest.call("POST", &rest.at("/topics/orders/records"), &record.to_string());
        assert!(report.body.contains(expected), "{report:?}");
    }
}

#[test]
fn a_filter_is_applied_or_rejected() {
    let rest = start("orders", 1);
    for (total, status) in [(299, "PAID"), (300, "PAID"), (301, "NEW")] {
        let data = json!({"total": total, "status": status});
        produce(&rest, &json!({"value": {"type": "JSON", "data": data}}));
    }
    let found = export(&rest, "where=$.total+%3E+299+AND+status+%3D+%27PAID%27");
    assert!(found.len() == 1 && found[0]["offset"] == 1, "{found:?}");
    let stream = rest.at("/topics/orders/partitions/0/records:stream");
    for path in [RECORDS, &format!("{RECORDS}/export"), &stream] {
        let response = rest.call("GET", &format!("{path}?where=status+like+P"), "");
        assert!(response.status == 400 && response.body.contains("character 8"), "{response:?}");
    }
}

#[test]
fn a_record_has_a_link_that_shows_all_of_it() {
    let rest = start("orders", 1);
    let value = json!({"type": "JSON", "data": {"a": "x".repeat(9_000), "z": "end\u{202e}"}});
    produce(&rest, &json!({"key": {"type": "BINARY", "data": "/wA="}, "value": value}));
    let record = page(&rest, &link(&page(&rest, ""), "Open record").unwrap());
    let long = "x".repeat(9_000);
    assert_contains(&record, &[long.as_str(), r"end\u{202e}", "<details open>", ">hex<", "ff00"]);
    assert!(!record.contains('\u{202e}'));
    assert_eq!(rest.call("GET", &format!("{RECORDS}/view?partition=0&offset=1"), "").status, 404);
}

#[test]
fn the_tail_returns_each_new_record_of_any_partition_once() {
    let rest = start("orders", 3);
    fill(&rest, 2, |number| number);
    let poll = |previous: &str| {
        let cursor = previous.split("data-cursor=\"").nth(1).unwrap().split('"').next().unwrap();
        submit(&rest, "/tail", &format!("cursor={cursor}")).body
    };
    let first = page(&rest, "");
    fill(&rest, 3, |number| number);
    let second = poll(&first);
    assert_eq!(numbers(&second), [2, 1, 0]);
    assert_eq!(numbers(&poll(&second)).len(), 0);
}

#[test]
fn offsets_of_a_deleted_topic_are_not_applied_to_its_successor() {
    let rest = start("orders", 3);
    fill(&rest, 1, |number| number);
    let record = page(&rest, "/view?partition=0&offset=0");
    let permanent = link(&record, "Link to this record").unwrap();
    let (_, id) = permanent.split_once("topic_id=").unwrap();
    let tail = || submit(&rest, "/tail", &format!("cursor=0-1&topic_id={id}"));
    assert_eq!(tail().status, 200);
    assert_eq!(rest.call("DELETE", &rest.at("/topics/orders"), "").status, 204);
    rest.create("orders", 3);
    fill(&rest, 1, |number| number);
    for response in [tail(), rest.call("GET", &format!("{RECORDS}{permanent}"), "")] {
        assert!(response.status == 404 && response.body.contains("recreated"), "{response:?}");
    }
}

#[test]
fn an_export_has_all_matches_up_to_its_limit() {
    let rest = start("orders", 3);
    for total in 0..70 {
        produce(&rest, &json!({"value": {"type": "JSON", "data": {"total": total}}}));
    }
    let totals = export(&rest, "where=total%3E%3D10");
    let totals = totals.iter().map(|record| record["value"]["data"]["total"].as_i64().unwrap());
    assert_eq!(totals.sum::<i64>(), (10..70).sum::<i64>());
    assert_eq!(export(&rest, "limit=4").len(), 4);
}

#[test]
fn csv_cells_are_not_formulas_or_numbers() {
    let rest = start("orders", 1);
    let time = "2026-01-01T00:00:00Z";
    produce(&rest, &json!({"key": text("007"), "value": text("=1+\"1\""), "timestamp": time}));
    let csv = page(&rest, "/export?format=csv");
    let row = r#"0,0,2026-01-01T00:00:00Z,"'007",text,"'=1+""1""",text,"[]","","#;
    assert_eq!(csv.lines().nth(1), Some(row));
    produce(&rest, &json!({"value": text("x;=2+2; \"@y\t+1\n-1;a-b")}));
    assert_contains(&page(&rest, "/export?format=csv"), &["\"x;'=2+2; \"\"'@y\t'+1\n'-1;a-b\""]);
}

#[test]
fn the_form_produces_line_feeds_headers_and_tombstones() {
    let rest = start("orders", 1);
    assert_eq!(submit(&rest, "", "value=a%0D%0Ab&headers=app%3Dweb%0D%0Aflag").status, 303);
    assert_eq!(submit(&rest, "", "key=k&value=ignored&tombstone=yes").status, 303);
    let records = stored(&rest);
    assert_eq!(records[0]["value"]["data"], "a\nb");
    let headers = json!([{"name": "app", "value": "d2Vi"}, {"name": "flag", "value": null}]);
    assert_eq!(records[0]["headers"], headers);
    assert!(records[1]["key"]["data"] == "k" && records[1]["value"].is_null(), "{records}");
}

#[test]
fn a_rejected_form_keeps_its_input() {
    let rest = start("orders", 1);
    let response = submit(&rest, "", "key=ann&value=%7Bbroken&value_format=json");
    assert_eq!(response.status, 400);
    for expected in ["This is not JSON", "value=\"ann\"", "{broken</textarea>"] {
        assert!(response.body.contains(expected), "{expected}: {}", response.body);
    }
    assert_eq!(stored(&rest), json!([]));
}

#[test]
fn edit_and_resend_starts_from_the_stored_bytes() {
    let rest = start("orders", 1);
    let header = json!({"name": "trace", "value": "/w=="});
    produce(&rest, &json!({"value": text("[1.50,\n  2]"), "headers": [header]}));
    let record = page(&rest, "/view?partition=0&offset=0");
    let form = page(&rest, &link(&record, "Edit and resend").unwrap());
    assert!(form.contains("[1.50,\n  2]</textarea>") && form.contains(r"trace=\xff"), "{form}");
}

#[test]
fn a_produced_record_is_on_the_next_page_of_every_node() {
    let mut cluster = Cluster::alone(&[HTTP]);
    cluster.grow(2, &[HTTP]);
    cluster.until_voters(&[1, 2, 3]);
    cluster.until_created("orders", 1, 3, &[]);
    for (number, node) in cluster.nodes.iter().cycle().take(24).enumerate() {
        let sent = send_form(node, RECORDS, &format!("value=%23{number}%23"));
        assert_eq!(sent.status, 303, "{}", sent.body);
        assert_eq!(numbers(&call(node, "GET", RECORDS, "").body).first(), Some(&number));
    }
}

#[test]
fn reading_and_producing_each_need_their_permission() {
    let rest = start_with_authorizer();
    rest.create("orders", 1);
    produce(&rest, &json!({"value": text("#1#")}));
    add_acl(&rest, "User:* ALLOW READ TOPIC orders");
    until("Produce is disabled", || page(&rest, "").contains("You need the"));
    assert_eq!(submit(&rest, "", "value=v").status, 403);
    assert_eq!(submit(&rest, "/copy", "target=orders").status, 403);
    let one = "/view?partition=0&offset=0";
    assert_eq!(link(&page(&rest, one), "Edit and resend"), None);

    add_acl(&rest, "User:* DENY READ TOPIC orders");
    until("reading is denied", || rest.call("GET", RECORDS, "").status == 403);
    let download = format!("{one}&download=value");
    for suffix in [one, download.as_str(), "/new?partition=0&offset=0", "/export"] {
        assert_eq!(rest.call("GET", &format!("{RECORDS}{suffix}"), "").status, 403, "{suffix}");
    }
    assert_eq!(submit(&rest, "/tail", "cursor=").status, 403);
    assert_response(&submit(&rest, "/copy", "target=other"), 403, "orders");
}

#[test]
fn a_user_with_only_topic_permissions_lands_on_the_topics() {
    let rest = start_with_authorizer();
    rest.create("orders", 2);
    let headers = format!("Host: {}\r\nConnection: close\r\nAccept: text/html", rest.address);
    let visit = || rest.raw(format!("GET /console HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes());
    assert_eq!(visit().status, 200);
    add_acl(&rest, "User:* ALLOW WRITE TOPIC orders");
    add_acl(&rest, "User:admin ALLOW ALL CLUSTER kafka-cluster");
    until("the overview redirects", || visit().status == 303);
    let topics = rest.call("GET", "/console/topics", "");
    assert!(topics.status == 200 && topics.body.contains("topics/orders"), "{topics:?}");
    assert_eq!(rest.call("GET", "/console", "").status, 403, "the refresh of an open page");
    let tombstone = submit(&rest, "", "key=ann&tombstone=yes");
    assert!(tombstone.status == 400 && tombstone.body.contains("librdkafka clients use"));
}
