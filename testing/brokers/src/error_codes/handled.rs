//! Reads and applies `handled.txt`, the error codes that the clients of each API handle.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::api_table::{self, RespondingNode};
use milena_runtime::request::simulated_responses::EncodedResponse;

use super::scan::error_codes;

/// Higher keys are those of the APIs that only Milena has, and that no other client calls.
const LAST_KAFKA_KEY: i16 = 999;
/// The word in the table for every code that rejects the request itself.
const ANY_REJECTION: &str = "*";
/// Codes that are not retriable, although they describe the cluster and not the request.
const INTERNAL_CODES: [ErrorCode; 8] = [
    ErrorCode::BROKER_ID_NOT_REGISTERED,
    ErrorCode::BROKER_NOT_AVAILABLE,
    ErrorCode::FENCED_STATE_EPOCH,
    ErrorCode::NEW_LEADER_ELECTED,
    ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE,
    ErrorCode::STALE_BROKER_EPOCH,
    ErrorCode::STALE_CONTROLLER_EPOCH,
    ErrorCode::UNKNOWN_SERVER_ERROR,
];

/// The names of the codes, by the name of the API or field.
static TABLE: LazyLock<BTreeMap<&str, BTreeSet<&str>>> = LazyLock::new(|| {
    let mut table: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for paragraph in include_str!("handled.txt").split("\n\n") {
        let lines = paragraph.lines().filter(|line| !line.starts_with('#'));
        let (codes, apis): (Vec<&str>, Vec<&str>) = lines.partition(|line| line.starts_with(' '));
        for api in apis.into_iter().flat_map(str::split_whitespace) {
            let names = codes.iter().copied().flat_map(str::split_whitespace);
            table.entry(api).or_default().extend(names);
        }
    }
    table
});

/// Whether the clients of the API with this name handle a code.
pub fn is_handled(api: &str, code: ErrorCode) -> bool {
    let is_rejection = !code.is_retriable() && !INTERNAL_CODES.contains(&code);
    TABLE.get(api).zip(code.name()).is_some_and(|(names, name)| {
        names.contains(name) || (is_rejection && names.contains(ANY_REJECTION))
    })
}

/// Checks a response to a client.
///
/// # Panics
/// If it has a code that clients do not handle.
pub fn assert_handled(response: EncodedResponse<'_>) {
    let Some(api) = client_api(response.api_number) else { return };
    for (field, code) in error_codes(response) {
        let row = if TABLE.contains_key(field.as_str()) { field.as_str() } else { api };
        assert!(is_handled(row, code), "clients do not handle {code} in a response to {api}");
    }
}

/// Checks that the table has exactly the APIs that clients can call, and only known codes.
///
/// # Errors
/// The names that are missing or unknown.
pub fn validate_table() -> Result<(), Vec<&'static str>> {
    let apis: Vec<&str> = (0..=LAST_KAFKA_KEY).filter_map(client_api).collect();
    let codes = (-1..).map_while(|code| ErrorCode(code).name());
    let codes: Vec<&str> = codes.chain([ANY_REJECTION]).collect();
    let mut wrong: Vec<&str> =
        apis.iter().copied().filter(|api| !TABLE.contains_key(api)).collect();
    wrong.extend(TABLE.keys().copied().filter(|api| !apis.contains(api) && !api.contains('.')));
    wrong.extend(TABLE.values().flatten().copied().filter(|name| !codes.contains(name)));
    if wrong.is_empty() { Ok(()) } else { Err(wrong) }
}

fn client_api(number: i16) -> Option<&'static str> {
    let api = api_table::find_by_number(number)?;
    (number <= LAST_KAFKA_KEY && api.handled_by != RespondingNode::Controller).then(|| api.name())
}
