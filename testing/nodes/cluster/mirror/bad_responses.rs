//! A proxy in front of the source damages the responses that contain one record.

use std::sync::Arc;

use milena_cluster::mirror::settings::LinkSettings;
use milena_harness::process::broker::in_parallel;
use milena_protocol::record::batch::LENGTH_POSITION;
use parking_lot::Mutex;

use super::fixture::{log, start, texts, until_equal, write};
use super::link::Link;
use super::proxy::start_behind_proxy;

#[derive(Clone, Copy, Debug)]
enum Damage {
    /// A bit of the record.
    Record,
    /// The batch's offset, which no checksum covers.
    Offset,
    /// The batch claims 2 GiB.
    BatchLength,
    /// The response claims 2 GiB.
    FrameLength,
}

/// The batch to damage, and how.
type Target = Arc<Mutex<Option<(Vec<u8>, Damage)>>>;

fn apply(it: &Target, frame: &mut [u8]) {
    if let Some((batch, damage)) = &*it.lock()
        && let Some(at) = frame.windows(batch.len()).position(|bytes| bytes == batch)
    {
        match damage {
            Damage::Record => frame[at + batch.len() - 2] ^= 1,
            Damage::Offset => frame[at + 4] ^= 1,
            Damage::BatchLength => frame[at + LENGTH_POSITION] = 0x7f,
            Damage::FrameLength => frame[0] = 0x7f,
        }
    }
}

#[test]
fn a_damaged_response_stops_its_partition_and_the_others_go_on() {
    let damages = [Damage::Record, Damage::Offset, Damage::BatchLength, Damage::FrameLength];
    in_parallel(damages, |damage| {
        let target = Target::default();
        let shared = Arc::clone(&target);
        let ((source, bootstrap), destination) =
            (start_behind_proxy(&[], Arc::new(move |frame| apply(&shared, frame))), start(1, &[]));
        for topic in ["t", "other"] {
            source.create(topic, 1, 1, &[]);
            write(&source, topic, &format!("{topic}=1"));
        }
        *target.lock() = Some((log(&source, "t"), damage));
        // With one connection, both partitions are in the same responses.
        let settings = LinkSettings { bootstrap, connections: 1, ..LinkSettings::default() };
        let link = Link::create(&destination, settings);
        link.until_progress("t", &format!("a stop for {damage:?}"), |it| it.stop.is_some());
        link.until_stopped("t", "invalid_response");
        link.until_copied("other", write(&source, "other", "b=1") + 1);
        assert!(texts(&log(&destination, "t")).is_empty(), "{damage:?}");
        *target.lock() = None;
        until_equal(&source, &destination, "t");
    });
}
