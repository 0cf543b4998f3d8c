//! The checker of schemas accepts a valid history, and names each violation that is added to it.

use std::time::Duration;

use milena_nemesis::history::schemas::{
    SchemaAction, SchemaEntry, SchemaOperation, SchemaOutcome, violations,
};

const VALID: [&str; 23] = [
    "0 Lookup kept a absent",
    "1 Register kept a ok 1",
    "2 Lookup kept a absent",
    "4 Lookup kept a ok 1 1",
    // A write that timed out may take effect much later.
    "4 Register kept b unknown",
    "7 Lookup kept b absent",
    "10 Lookup kept b ok 6 2",
    // A soft delete keeps the id, and the schema returns as a new version.
    "0 Register again c ok 3",
    "3 ByVersion again c ok 3 1",
    "6 SoftDelete again c ok",
    "9 Lookup again c absent",
    "9 ById again c ok 3",
    "12 Register again c ok 3",
    "15 Lookup again c ok 3 2",
    "0 Register gone d ok 5",
    "3 SoftDelete gone d ok",
    "9 HardDelete gone d ok",
    "12 ById gone d absent",
    // Another node may still find the id for a moment.
    "15 ById gone d ok 5",
    "0 Register unsure e ok 4",
    "3 SoftDelete unsure e unknown",
    "6 Lookup unsure e ok 4 1",
    "9 Lookup unsure e absent",
];

/// Parses `START ACTION SUBJECT SCHEMA OUTCOME [ID [VERSION]]`. An operation takes two seconds.
fn operation(line: &str) -> SchemaOperation {
    let words: Vec<_> = line.split(' ').collect();
    let number = |index: usize| words.get(index).map(|word| word.parse().unwrap());
    let [subject, schema] = [2, 3].map(|index| u64::from_str_radix(words[index], 36).unwrap());
    let invoked_at = Duration::from_secs(number(0).unwrap());
    SchemaOperation {
        action: SchemaAction::ALL.into_iter().find(|it| format!("{it:?}") == words[1]).unwrap(),
        entry: SchemaEntry { subject, schema },
        outcome: match words[4] {
            "ok" => SchemaOutcome::Ok,
            "absent" => SchemaOutcome::Absent,
            "unknown" => SchemaOutcome::Unknown,
            other => SchemaOutcome::Unexpected(other.into()),
        },
        id: number(5),
        version: number(6),
        node: 0,
        invoked_at,
        completed_at: invoked_at + Duration::from_secs(2),
    }
}

#[test]
fn each_planted_violation_is_named() {
    let valid = VALID.map(operation);
    assert_eq!(violations(&valid), [""; 0]);
    for (rule, planted) in [
        ("unexpected response", "20 Register kept x 409"),
        ("two ids for a schema", "20 Register other a ok 9"),
        ("two schemas for an id", "20 ById kept x ok 1"),
        // The id of a schema that was deleted permanently.
        ("two schemas for an id", "20 Register other x ok 5"),
        ("the id goes back", "20 Register other x ok 2"),
        ("two schemas for a version", "20 Register kept x ok 9 1"),
        ("two versions for a schema", "20 Register kept a ok 1 3"),
        ("a version is skipped", "20 Register other x ok 9 2"),
        ("an acknowledged schema is missing", "4 Lookup kept a absent"),
        ("an acknowledged schema is missing", "20 ByVersion kept a absent"),
        ("an acknowledged schema is missing", "20 Lookup again c absent"),
        ("an acknowledged schema is missing", "6 ById gone d absent"),
        ("an acknowledged schema is missing", "12 LookupDeleted unsure e absent"),
        ("a schema was never registered", "20 Lookup other a ok 1"),
        ("a deleted schema is served", "9 Lookup again c ok 3"),
        ("a deleted schema is served", "20 LookupDeleted gone d ok 5"),
    ] {
        let found = violations(&[&valid[..], &[operation(planted)]].concat());
        assert!(found.len() == 1 && found[0].starts_with(rule), "{planted}: {found:?}");
    }
}
