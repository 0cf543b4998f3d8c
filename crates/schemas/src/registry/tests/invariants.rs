//! Checks the whole state, which takes too long for a running node.

use std::collections::BTreeSet;
use std::sync::Arc;

use milena_seeds::{Rng, quick_or_long};
use serde_json::json;

use super::fixture::{Fixture, referrer, schema, with};
use crate::context;
use crate::registry::replay::{ENTRY_BYTES, MAX_DAMAGED};
use crate::registry::{Registry, Version};

impl Registry {
    pub(super) fn check_invariants(&self) {
        self.assert_indexed(self.versions.iter().count());
        assert!(self.versions.iter().is_sorted_by(|one, next| one.key() < next.key()));
        let (mut schemas, mut references, mut bytes) = (BTreeSet::new(), BTreeSet::new(), 0);
        for version in self.versions.iter() {
            self.assert_valid(version);
            let is_it = |other: &Arc<Version>| Arc::ptr_eq(other, version);
            assert!(self.with_id(version.id, version.context()).any(is_it));
            assert!(self.with_guid(version.schema.guid, version.context()).any(is_it));
            for it in version.schema.references() {
                let target = context::resolve(&it.subject, &version.subject);
                references.insert((target, it.version, version.key()));
            }
            let is_first = schemas.insert(Arc::as_ptr(&version.schema));
            bytes += version.bytes() + if is_first { version.schema.bytes() } else { 0 };
        }
        assert!(
            self.referrers.iter().map(|it| (it.0.to_string(), it.1, it.2.key())).eq(references)
        );
        self.configs.iter().for_each(|(_, config)| bytes += config.1);
        self.modes.iter().for_each(|(scope, _)| bytes += ENTRY_BYTES + scope.len());
        self.key_forms.iter().for_each(|it| bytes += ENTRY_BYTES + it.0.len() + it.1.len());
        assert_eq!(self.bytes, bytes);
        assert!(self.contexts.iter().all(|(_, ids)| ids.reserved <= ids.highest));
        assert!(self.damage.len() <= MAX_DAMAGED);
        assert!(self.damaged_offsets().all(|offset| offset < self.next_offset));
    }
}

#[test]
fn no_foreign_record_or_request_breaks_an_invariant() {
    for seed in 0..quick_or_long(4, 500) {
        let (mut rng, mut fixture) = (Rng::new(seed), Fixture::default());
        for _ in 0..200 {
            let subjects = ["a", "b", ":.x:a", ":.:a", ":.x", "", "__milena_highest_id"];
            let subject = *rng.pick(&subjects).unwrap();
            let version = *rng.pick(&[-2, 0, 1, 1, 2, 3, i32::MAX]).unwrap();
            let id = if rng.one_in(50) { (1 << 31) - rng.below(3) } else { rng.below(6) };
            let body = if rng.one_in(4) { referrer("a", 1) } else { schema(rng.index(3)) };
            let mode = if rng.one_in(2) { "IMPORT" } else { "READWRITE" };
            let more = json!({"subject": subject, "id": id, "version": version, "mode": mode});
            let record = with(body.clone(), more);
            let kinds = ["DELETE_SUBJECT", "CLEAR_SUBJECT", "CONFIG", "MODE"];
            let kind = kinds.get(rng.index(10)).unwrap_or(&"SCHEMA");
            let key = json!({"keytype": kind, "subject": subject, "version": version}).to_string();
            let delete = format!("DELETE /subjects/{subject}/versions/{version}");
            match rng.below(8) {
                0 => drop(fixture.register(subject, body)),
                1 => drop(fixture.register(subject, record)),
                2 => drop(fixture.call(&format!("{delete}?permanent={}", rng.one_in(2)))),
                3 => fixture.write(&key, rng.one_in(2).then_some("{")),
                _ => fixture.write(&key, Some(&record.to_string())),
            }
            fixture.registry.check_invariants();
        }
    }
}
