//! A source with more producers than the destination has memory for.

use milena_harness::process::broker::{BROKER, alter, idempotent_options, produce};
use milena_protocol::error_code::ErrorCode;

use super::fixture::{record, start};
use super::link::{Link, from};

/// The destination has the memory for 400.
const PRODUCERS: i64 = 500;

#[test]
fn a_mirror_waits_for_memory_for_its_producers_and_resumes_by_itself() {
    let key = "milena.client.state.max.bytes";
    let (source, destination) = (start(1, &[]), start(1, &[&format!("{key}=76800")]));
    source.create("t", 1, 1, &[]);
    let mut connection = source.connect();
    for id in 0..PRODUCERS {
        let batch = record(idempotent_options(id, 0, 0), "a=1");
        assert_eq!(produce(&mut connection, "t", batch, -1).error_code, ErrorCode::NONE);
    }

    let link = Link::create(&destination, from(&source));
    let reason = link.until_stopped("t", "storage").describe();
    assert!(reason.contains("idempotent producers"), "{reason}");

    assert_eq!(alter(&mut destination.connect(), BROKER, "", &[(key, "-1")]), ErrorCode::NONE);
    link.until_copied("t", PRODUCERS);
}
