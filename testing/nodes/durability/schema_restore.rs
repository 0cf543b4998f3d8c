//! The schema registry after a restore from a bucket.

use milena_harness::registry_client::{REGISTRY, call, register, schema};

use crate::durability::bucket_restore::Site;

/// Only a flush uploads records.
const RARE_UPLOADS: &str = "milena.tier.upload.interval.ms=600000";

#[test]
fn saved_schemas_return_and_the_ids_of_lost_ones_are_not_reused() {
    let (site, settings) =
        (Site::new(), [REGISTRY, RARE_UPLOADS, "http.allow.unauthenticated=true"]);
    let mut node = site.start("0", &settings);
    // This waits until the cluster uses its bucket.
    node.run("tier flush");
    assert_eq!(register(&node, "saved", 1), 1);
    node.run("tier flush");
    let mut highest = 1;
    // The second restore has the same records as the first.
    for (round, name) in [(2, "1"), (3, "2")] {
        let lost = register(&node, "lost", round).as_u64().unwrap();
        assert!(lost > highest, "{lost} after {highest}");
        highest = lost;
        node.kill();
        site.restore(name);
        node = site.start(name, &settings);
        assert_eq!(call(&node, "GET /schemas/ids/1"), schema(1));
    }
    assert!(register(&node, "new", 4).as_u64() > Some(highest));
}
