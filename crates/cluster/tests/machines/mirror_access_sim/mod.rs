//! Simulates a link's plan for topics, settings, ACLs and quotas, with changes in both clusters,
//! failed and half-applied rounds, promotions, reversals, several links, and skewed clocks.
//! `checks` has the invariants.
//!
//! A seed determines the whole run: `MIRROR_ACCESS_SEEDS=N` runs that many, and
//! `MIRROR_ACCESS_SEED=S` shows one.

mod bugs;
mod checks;
mod cluster;
mod scenarios;
mod world;

use bugs::PlantedBug;
use checks::{GROUPS, SAFEGUARDS, TOPICS};
use cluster::{acl, quota};
use milena_cluster::mirror::settings::LinkSettings;
use milena_seeds::simulation::{self, Outcome, quietly};
use world::{EAST, Side, WEST, World};

const SEEDS: u64 = 1000;
const EVENTS: usize = 40;
const LINK: &str = "main";
const PATTERNS: [&str; 16] = [
    "*", "b~", "bill.~", "bill.~", "bill.t~", "bill.a", "bill.a", "bill.new", "other", "_~", "g/*",
    "g/app-~", "g/app-1", "g/search", "x/*", "x/app-~",
];
const QUOTAS: [&str; 4] = ["user", "user=a", "user=b", "client-id=c"];
/// The selected and the excluded topics.
const SELECTIONS: [(&str, &str); 4] =
    [(".*", ""), (r"bill\..*", ""), (r"bill\..*", r".*\.tmp"), (r"bill\.a|bills", "")];

fn settings((topics, excluded): (&str, &str), prefix: &str) -> LinkSettings {
    LinkSettings {
        bootstrap: "source:9092".into(),
        topics: vec![topics.into()],
        excluded_topics: Vec::from_iter((!excluded.is_empty()).then(|| excluded.into())),
        prefix: prefix.into(),
        copies_acls: true,
        copies_quotas: true,
        ..LinkSettings::default()
    }
}

fn pick<T: Copy>(world: &mut World, list: &[T]) -> T {
    *world.rng.pick(list).unwrap()
}

/// An operator or an application changes something in one cluster.
fn change(world: &mut World, side: Side) {
    let topics = world.clusters[side].topics();
    let topic = world.rng.pick(&topics).cloned();
    match (world.rng.below(12), topic) {
        (0, _) => {
            let topic = pick(world, &TOPICS);
            world.note("change", || format!("topic {topic} in {side}"));
            world.clusters[side].create_topic(topic);
        }
        (1, Some(topic)) => {
            let group = pick(world, &GROUPS);
            world.note("change", || format!("group {group} reads {topic} in {side}"));
            world.clusters[side].groups.entry(group.into()).or_default().insert(topic);
        }
        (2, Some(topic)) => {
            let (key, values) =
                pick(world, &[&SAFEGUARDS[..], &[("segment.ms", ["5", "6"])]].concat());
            let value = pick(world, &[None, Some(values[0]), Some(values[1])]);
            world.clusters[side].configure(&topic, key, value);
        }
        (3 | 4, _) => {
            let (key, value) = (pick(world, &QUOTAS), pick(world, &[None, Some(1.0), Some(2.0)]));
            world.note("change", || format!("quota {key} is {value:?} in {side}"));
            world.clusters[side].set_quota(&quota(key), value);
        }
        (5..=7, _) => {
            let acls = Vec::from_iter(world.clusters[side].acls.all.iter().cloned());
            if let Some(acl) = world.rng.pick(&acls) {
                world.note("change", || format!("{acl} is removed in {side}"));
                world.clusters[side].set_acl(acl, false);
            }
        }
        _ => {
            let (sign, user) = (pick(world, &["+", "+", "-"]), pick(world, &["a", "a", "b", "*"]));
            let acl = acl(&format!("{sign}{user}:{}", pick(world, &PATTERNS)));
            world.note("change", || format!("{acl} is added in {side}"));
            world.clusters[side].set_acl(&acl, true);
        }
    }
}

fn live(world: &mut World) {
    ["bill.a", "bill.b", "other"].iter().for_each(|it| world.clusters[EAST].create_topic(it));
    world.clusters[WEST].create_topic("own");
    (0..20).for_each(|count| change(world, if count % 5 == 0 { WEST } else { EAST }));
    world.failures = pick(world, &[0, 30, 100]);
    let (selection, prefix) = (pick(world, &SELECTIONS), pick(world, &["", "", "e."]));
    world.set_link(WEST, LINK, &settings(selection, prefix));
    let second = pick(world, &[None, None, None, Some(EAST), Some(WEST)]);
    match second {
        Some(EAST) => drop(world.set_link(EAST, "opposite", &settings(("own.*", ""), ""))),
        Some(_) if selection.0 != ".*" => {
            drop(world.set_link(WEST, "second", &settings(("oth.*", ""), prefix)))
        }
        _ => {}
    }
    let mut standby = WEST;
    for _ in 0..EVENTS {
        let links = world.active_links();
        let is_active = links.contains(&(standby, LINK.into()));
        match world.rng.below(20) {
            0 | 1 if second.is_none() && is_active => {
                let topic = world
                    .rng
                    .pick(&Vec::from_iter(world.clusters[standby].entries().into_keys()))
                    .cloned();
                let only = topic.filter(|_| world.rng.one_in(2));
                world.promote(standby, LINK, only.as_deref());
                // The reversal must learn of these revocations.
                for acl in world.clusters[standby].acls.all.clone() {
                    if world.rng.one_in(3) {
                        world.clusters[standby].set_acl(&acl, false);
                    }
                }
            }
            2..=4 if second.is_none() && (!is_active || world.rng.one_in(4)) => {
                let has_reversed = world.reverse(1 - standby, LINK).is_some();
                standby = if !is_active && (has_reversed || !links.is_empty()) {
                    1 - standby
                } else {
                    standby
                };
            }
            5 if is_active && !world.link(standby, LINK).is_reversal && second.is_none() => {
                let selection = pick(world, &SELECTIONS);
                world.set_link(standby, LINK, &settings(selection, prefix));
            }
            6..=9 if !links.is_empty() => {
                let (side, name) = &links[world.rng.index(links.len())];
                world.round(*side, name);
            }
            10..=13 => change(world, standby),
            _ => change(world, 1 - standby),
        }
    }
    checks::converge(world);
}

fn run(bug: Option<PlantedBug>) -> impl Fn(u64, bool) -> Outcome {
    move |seed, is_traced| {
        let mut world = World::new(seed, bug, is_traced);
        let lived = || {
            live(&mut world);
            Ok(())
        };
        let violation = quietly(lived).err();
        (world.report, violation)
    }
}

#[test]
fn a_link_grants_only_what_its_preview_shows() {
    let situations = ["change", "failure", "link", "promotion", "restart", "reversal", "round"];
    simulation::holds("MIRROR_ACCESS", SEEDS, run(None), &situations);
}

#[test]
fn a_seed_gives_the_same_run_again() {
    simulation::repeats(run(None));
}

#[cfg(feature = "long")]
#[test]
fn planted_bugs_are_found() {
    let found = PlantedBug::ALL
        .map(|bug| simulation::finds("MIRROR_ACCESS", &format!("{bug:?}"), run(Some(bug))));
    assert!(found.iter().all(|found| *found), "a planted bug was not found");
}
