//! A backlog that does not fit on the destination's disk.

use milena_harness::process::broker::{large, produce};
use milena_harness::process::cluster::Cluster;
use milena_harness::process::small_disk::SmallDisk;
use milena_protocol::error_code::ErrorCode;

use super::fixture::{SETTINGS, start, write};
use super::link::{Link, from};

const BATCH_BYTES: usize = 256 << 10;
const BATCHES: i64 = 64;

#[test]
fn a_backlog_leaves_space_for_other_topics_and_resumes_by_itself() {
    let Some(disk) = SmallDisk::make(64) else { return };
    let (source, mut destination) = (start(1, &[]), Cluster::listed(1, &SETTINGS));
    destination.node(1).start_on(&disk);
    destination.until_created("other", 1, 1, &[]);
    write(&destination, "other", "a=1");
    source.create("t", 1, 1, &[("retention.ms", "-1")]);
    for _ in 0..BATCHES {
        source.write("t", large(BATCH_BYTES));
    }
    disk.occupy(48);

    let link = Link::create(&destination, from(&source));
    link.until_stopped("t", "storage");
    for _ in 0..8 {
        let response = produce(&mut destination.connect(), "other", large(BATCH_BYTES), -1);
        assert_eq!(response.error_code, ErrorCode::NONE);
    }

    disk.free();
    link.until_copied("t", BATCHES);
}
