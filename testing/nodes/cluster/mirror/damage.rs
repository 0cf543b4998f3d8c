//! A destination whose files are damaged.

use std::fs;

use milena_harness::files::files_ending;

use super::fixture::{start, write};
use super::link::{Link, from};

#[test]
fn an_unreadable_mirror_is_reported_as_stopped() {
    let (source, mut destination) =
        (start(1, &[]), start(1, &["milena.log.scrub.interval.ms=100"]));
    source.create("t", 1, 1, &[]);
    write(&source, "t", "a=1");
    let link = Link::create(&destination, from(&source));
    link.until_copied("t", write(&source, "t", "b=1") + 1);
    destination.nodes[0].stop();
    let segment = files_ending(&destination.nodes[0].directory().join("t-0"), ".log").remove(0);
    let mut bytes = fs::read(&segment).unwrap();
    bytes[64] ^= 0xff;
    fs::write(&segment, bytes).unwrap();
    destination.nodes[0].start();
    Link::at(destination.address()).until_stopped("t", "damaged");
}
