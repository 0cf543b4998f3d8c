//! Background work while one of two data directories hangs.

use milena_harness::process::Process;
use milena_harness::process::broker::{
    create, fetch, fetch_request, keyed, large, list, records_of, until, until_produced,
};
use milena_harness::process::traced_disk::TracedDisk;
use milena_harness::rest_client::metric;
use milena_harness::settings::HTTP;
use milena_protocol::error_code::ErrorCode;

const EARLIEST: i64 = -2;
const LATEST_TIERED: i64 = -5;
/// Each has work that is due shortly after a write.
const TOPICS: [(&str, &[(&str, &str)]); 3] = [
    ("expiring", &[("retention.ms", "500")]),
    ("compacted", &[("cleanup.policy", "compact"), ("max.compaction.lag.ms", "500")]),
    ("tiered", &[("remote.storage.enable", "true"), ("retention.ms", "-1")]),
];

#[test]
fn the_other_directory_is_still_retained_compacted_uploaded_and_scrubbed() {
    let (root, disk) = (tempfile::tempdir().unwrap(), TracedDisk::default());
    let [healthy, hung, bucket] = ["healthy", "hung", "bucket"].map(|it| root.path().join(it));
    std::fs::create_dir(&bucket).unwrap();
    let settings = [
        &format!("log.dirs={},{}", healthy.display(), hung.display()),
        &format!("milena.tier.url=file://{}", bucket.display()),
        "milena.tier.upload.interval.ms=200",
        "remote.log.manager.task.interval.ms=100",
        "log.retention.check.interval.ms=100",
        "log.cleaner.backoff.ms=100",
        "milena.log.scrub.interval.ms=200",
        HTTP,
    ];
    let node = disk.launch(|command| Process::launch(command, root.path(), &settings));
    let mut client = node.connect();
    let pairs = TOPICS.map(|(kind, configs)| {
        let mut pair = [0, 1].map(|index| format!("{kind}{index}"));
        for name in &pair {
            assert_eq!(create(&mut client, name, 1, configs), ErrorCode::NONE);
            until("a leader", || list(&mut client, name, EARLIEST, 11).error_code.is_none());
        }
        let is_hung = |name: &String| hung.join(format!("{name}-0")).exists();
        pair.sort_by_key(is_hung);
        assert_eq!(pair.each_ref().map(is_hung), [false, true], "the placement of {kind}");
        pair
    });
    let records = || keyed(&["key=superseded", "key=latest"]);
    pairs.iter().for_each(|[_, name]| _ = until_produced(&mut client, name, records()));
    disk.hang(&hung);
    pairs.iter().for_each(|[name, _]| _ = until_produced(&mut client, name, records()));

    let [[expiring, _], [compacted, _], [tiered, _]] = &pairs;
    until("retention", || list(&mut client, expiring, EARLIEST, 11).offset.0 == 2);
    until("compaction", || {
        let records = records_of(&fetch(&mut client, &fetch_request(compacted, 0, 0)));
        let text = String::from_utf8_lossy(&records);
        text.contains("latest") && !text.contains("superseded")
    });
    let scrubbed = || metric(&node, "milena_log_scrubbed_bytes_total");
    let before = scrubbed();
    until_produced(&mut client, tiered, large(1_000_000));
    until("the upload", || list(&mut client, tiered, LATEST_TIERED, 11).offset.0 == 2);
    until("two passes of the scrubber", || scrubbed() > before + 2e6);
}
