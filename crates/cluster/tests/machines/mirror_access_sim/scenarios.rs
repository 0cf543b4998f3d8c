//! Exact results of single cases, with the invariants checked in each round.

use std::collections::BTreeSet;

use milena_cluster::mirror::ledger;
use milena_cluster::mirror::settings::LinkSettings;

use super::checks::converge;
use super::cluster::{acl, quota};
use super::world::{EAST, Plan, Side, WEST, World};
use super::{LINK, settings};

/// East has the topics `t` and `u`, the group `g` that reads `t`, and these ACLs.
fn world(acls: &str) -> World {
    let mut world = World::new(0, None, false);
    ["t", "u"].iter().for_each(|it| world.clusters[EAST].create_topic(it));
    world.clusters[EAST].groups.insert("g".into(), ["t".into()].into());
    set(&mut world, EAST, acls, true);
    world
}

fn set(world: &mut World, side: Side, acls: &str, exists: bool) {
    acls.split_whitespace().for_each(|it| world.clusters[side].set_acl(&acl(it), exists));
}

fn link(world: &mut World, topics: &str) -> Plan {
    world.set_link(WEST, LINK, &settings((topics, ""), ""))
}

#[track_caller]
fn assert_acls(world: &mut World, side: Side, expected: &str) {
    converge(world);
    assert_eq!(
        world.clusters[side].acls.all,
        BTreeSet::from_iter(expected.split_whitespace().map(acl))
    );
}

#[test]
fn wide_grants_are_narrowed_to_the_selected_prefix_with_their_denials() {
    let mut world = world("+a:* -a:t-secret -b:* +b:t-eu~ +c:u +a:g/* +a:x/* +a:x/tx~ +c:x/other");
    let plan = link(&mut world, "t.*");
    assert_acls(&mut world, WEST, "+a:t~ -a:t-secret -b:t~ +b:t-eu~ +a:g/g +a:x/tx~");
    assert!(plan.access[0].left_out[0].contains("User:a READ on TOPIC:LITERAL:* is narrowed"));
    assert!(plan.access[0].differences[0].contains("TRANSACTIONAL_ID:LITERAL:* is not copied"));
}

#[test]
fn a_prefix_is_split_while_it_covers_a_topic_of_the_destination() {
    let mut world = world("+a:t~ +b:*");
    link(&mut world, ".*");
    assert_acls(&mut world, WEST, "+a:t~ +b:t +b:u");
    world.clusters[WEST].create_topic("t-own");
    assert_acls(&mut world, WEST, "+a:t +b:t +b:u");
}

#[test]
fn a_grant_does_not_reach_a_group_of_the_destination_with_the_same_id() {
    let mut world = world("+a:t +a:g/*");
    world.clusters[WEST].create_topic("own");
    world.clusters[WEST].groups.insert("g".into(), ["own".into()].into());
    link(&mut world, "t");
    assert_acls(&mut world, WEST, "+a:t");
}

#[test]
fn a_wildcard_that_the_ledger_already_lists_is_narrowed_and_stays_on_a_promoted_topic() {
    let mut world = world("");
    link(&mut world, ".*");
    world.promote(WEST, LINK, Some("u"));
    set(&mut world, EAST, "+a:*", true);
    world.clusters[WEST].replay(&ledger::copied_record(LINK, &acl("+a:*").key(), true));
    world.clusters[WEST].acls.set(&acl("+a:*"), true);
    assert_acls(&mut world, WEST, "+a:t +a:u");
}

#[test]
fn only_the_quotas_of_the_links_users_arrive() {
    for (topics, expected) in
        [("other", &["user=a"][..]), (".*", &["client-id=c", "user=a", "user=b"])]
    {
        let mut world = world("+a:other +b:u");
        world.clusters[EAST].create_topic("other");
        for key in ["user", "client-id", "user=a", "user=b", "client-id=c"] {
            world.clusters[EAST].set_quota(&quota(key), Some(1.0));
        }
        let plan = link(&mut world, topics);
        assert!(
            world.clusters[WEST].quotas.keys().cloned().eq(expected.iter().copied().map(quota))
        );
        assert_eq!(plan.access[1].left_out.len(), 5 - expected.len());
    }
}

#[test]
fn the_denial_of_a_topic_that_does_not_exist_is_copied() {
    let mut world = world("+a:* -a:later -a:unselected");
    link(&mut world, "t|later");
    assert_acls(&mut world, WEST, "+a:t -a:later");
}

#[test]
fn what_is_revoked_before_or_after_a_reversal_stays_revoked() {
    let mut world = world("+a:t +a:g/g +b:t~ +b:g/g +c:*");
    world.clusters[EAST].set_quota(&quota("user=a"), Some(1.0));
    link(&mut world, ".*");
    world.promote(WEST, LINK, None);
    set(&mut world, WEST, "+a:t +a:g/g", false);
    world.clusters[WEST].set_quota(&quota("user=a"), Some(2.0));
    let shown = world.reverse(EAST, LINK).unwrap().describe();
    assert!(shown.contains(&format!("remove the ACL {}", acl("+a:g/g"))), "{shown:?}");
    assert_eq!(world.clusters[EAST].quotas[&quota("user=a")], 2.0);
    set(&mut world, WEST, "+b:t~ +b:g/g", false);
    assert_acls(&mut world, EAST, "+c:*");
    world.promote(EAST, LINK, None);
    world.reverse(WEST, LINK);
    assert_acls(&mut world, WEST, "+c:t +c:u");
}

#[test]
fn without_the_old_notes_a_reversal_adopts_equal_entries_and_names_the_others() {
    let mut world = world("+a:t +c:*");
    link(&mut world, ".*");
    world.promote(WEST, LINK, None);
    for key in world.clusters[WEST].notes() {
        world.clusters[WEST].replay(&ledger::copied_record(LINK, &key, false));
    }
    set(&mut world, EAST, "+b:t", true);
    set(&mut world, WEST, "+c:u", false);
    let [plan, _] = world.reverse(EAST, LINK).unwrap().access;
    let named = ["+c:*", "+b:t"].map(|it| format!("Only this cluster has the ACL {}.", acl(it)));
    assert!(
        named.iter().zip(&plan.differences).filter(|it| it.1.starts_with(it.0)).count() == 2,
        "{plan:?}"
    );
    set(&mut world, WEST, "+a:t", false);
    assert_acls(&mut world, EAST, "+b:t +c:*");
}

#[test]
fn a_link_in_the_other_direction_returns_no_revoked_entry() {
    let mut world = world("+a:t~ +a:t +a:g/g +a:x/tx");
    world.clusters[EAST].set_quota(&quota("user=a"), Some(1.0));
    world.clusters[WEST].create_topic("w");
    set(&mut world, WEST, "+b:w -a:*", true);
    link(&mut world, ".*");
    let plan = world.set_link(EAST, "opposite", &settings((".*", ""), ""));
    assert!(plan.access.iter().all(|it| it.differences[0].contains("copies them from this")));
    set(&mut world, EAST, "+a:t~ +a:t +a:g/g +a:x/tx", false);
    world.clusters[EAST].set_quota(&quota("user=a"), None);
    assert_acls(&mut world, EAST, "+b:w -a:w");
    assert_acls(&mut world, WEST, "+b:w -a:*");
    assert!(world.clusters.iter().all(|it| it.quotas.is_empty()));
}

#[test]
fn a_created_altered_or_reversed_link_yields_whichever_clock_is_ahead() {
    let changes: [fn(&mut World); 3] = [
        |world| drop(world.set_link(EAST, LINK, &settings(("w", ""), ""))),
        |world| {
            let full = settings(("w", ""), "");
            world.set_link(EAST, LINK, &LinkSettings { copies_quotas: false, ..full.clone() });
            // The first link is now the younger, until the other one is altered.
            world.set_link(
                WEST,
                LINK,
                &LinkSettings { copies_quotas: false, ..settings((".*", ""), "") },
            );
            link(world, ".*");
            world.set_link(EAST, LINK, &full);
        },
        |world| {
            world.promote(WEST, LINK, Some("t"));
            world.reverse(EAST, LINK).unwrap();
        },
    ];
    for (change, ahead) in changes.into_iter().flat_map(|it| [(it, EAST), (it, WEST)]) {
        let mut world = world("+a:t +a:u");
        world.clusters[ahead].clock_ahead_ms = 7_200_000;
        world.clusters[WEST].create_topic("w");
        link(&mut world, ".*");
        change(&mut world);
        let yields = [EAST, WEST].map(|side| {
            let [acls, _] = world.round(side, LINK).access;
            acls.differences.iter().any(|it| it.contains("copies them from this"))
        });
        assert_eq!(yields, [true, false], "with the clock of {ahead} ahead");
    }
}

#[test]
fn a_link_that_begins_to_yield_keeps_the_denials_of_its_grants() {
    let mut world = world("+a:t~ -a:t-secret");
    world.clusters[WEST].create_topic("w");
    link(&mut world, "t.*");
    world.set_link(EAST, "opposite", &settings(("w", ""), ""));
    let younger = ledger::Link { access_rank: i64::MAX, ..world.link(WEST, LINK) };
    world.clusters[WEST].replay(&ledger::link_record(LINK, Some(&younger)));
    assert_acls(&mut world, WEST, "+a:t~ -a:t-secret +a:t");
}

#[test]
fn a_promoted_topic_and_its_group_keep_their_permissions() {
    let mut world = world("+a:t +a:g/g +a:u");
    link(&mut world, ".*");
    world.promote(WEST, LINK, Some("t"));
    set(&mut world, EAST, "+a:t +a:g/g +a:u", false);
    set(&mut world, EAST, "+b:* -a:t", true);
    assert_acls(&mut world, WEST, "+a:t +a:g/g +b:u");
}

#[test]
fn a_revocation_goes_back_with_one_application_while_the_first_link_continues() {
    let mut world = world("+a:t~ +a:g/g~ +b:t~ +b:u~ +b:g/g~");
    link(&mut world, ".*");
    world.promote(WEST, LINK, Some("t"));
    converge(&mut world);
    set(&mut world, WEST, "+a:t~ +a:g/g~", false);
    world.reverse(EAST, LINK);
    assert_acls(&mut world, EAST, "+b:t~ +b:u~ +b:g/g~");
}
