//! Simulates members that join, hang, die and repeat requests, and a coordinator that dies, in
//! random order. No member gets an assignment of another generation or commits for an old one, and
//! at the end each has its assignment.
//!
//! `CLASSIC_GROUP_SEEDS=1000000 cargo test -r -p milena-coordinators group::sim` runs that
//! many schedules.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_cluster::coordinator::RequestTicket;
use milena_coordinators::group::GroupSettings;
use milena_protocol::error_code::ErrorCode;
use milena_seeds::Rng;
use milena_seeds::simulation::{self, Outcome, Report, quietly};

use super::bugs::CoordinatorBug;
use super::world::{CoordinatorFixture, JoiningMember, SESSION_MS};

const SEEDS: u64 = 300;
const MEMBERS: usize = 4;
const STEPS: usize = 120;

#[derive(Debug, Default)]
enum MemberPhase {
    #[default]
    Out,
    Joining(RequestTicket),
    /// It is in a generation, and knows all member ids if it is the leader.
    Joined(i32, Vec<String>),
    Syncing(RequestTicket, i32),
    Stable(i32),
}

struct ClassicClient {
    joiner: JoiningMember,
    phase: MemberPhase,
    /// The highest generation that it has seen.
    newest: i32,
}

struct ClassicGroupSimulation {
    world: CoordinatorFixture,
    clients: Vec<ClassicClient>,
    /// The assignment of each member in each generation.
    parts: BTreeMap<(i32, String), String>,
    /// The member that has each assignment, by generation.
    owners: BTreeMap<(i32, String), String>,
    newest: i32,
    is_traced: bool,
    report: Report,
}

impl ClassicGroupSimulation {
    fn new(rng: &mut Rng, is_traced: bool) -> Self {
        let delay = Duration::from_millis(rng.below(2) * 3_000);
        let world = CoordinatorFixture::with(GroupSettings {
            initial_rebalance_delay: delay,
            ..GroupSettings::default()
        });
        let clients = (0..MEMBERS).map(|index| {
            let named = index == 0 && rng.chance(500);
            let version = rng.pick(&[2, 5, 9]).copied().unwrap_or_default();
            let joiner = if named { JoiningMember::named("static") } else { JoiningMember::new() };
            ClassicClient {
                joiner: JoiningMember { version: version.max(if named { 5 } else { 0 }), ..joiner },
                phase: MemberPhase::Out,
                newest: 0,
            }
        });
        let clients = clients.collect();
        let (parts, owners) = (BTreeMap::new(), BTreeMap::new());
        Self { world, clients, parts, owners, newest: 0, is_traced, report: Report::default() }
    }

    fn meet(&mut self, what: &'static str) {
        *self.report.met.entry(what).or_default() += 1;
        self.trace(|_| what.to_owned());
    }

    fn trace(&mut self, line: impl FnOnce(&Self) -> String) {
        if self.is_traced {
            let line = format!("{:>8} {}", self.world.now().instant.0, line(self));
            self.report.transcript.push(line);
        }
    }

    fn act(&mut self, index: usize) {
        self.report.steps += 1;
        let world = &mut self.world;
        let client = &mut self.clients[index];
        match std::mem::take(&mut client.phase) {
            MemberPhase::Out => {
                client.phase = MemberPhase::Joining(world.send_join(&client.joiner))
            }
            MemberPhase::Joining(ticket) => match world.joined(ticket) {
                None => client.phase = MemberPhase::Joining(ticket),
                Some(response) if response.error_code.is_none() => {
                    client.joiner.id = response.member_id.to_string();
                    // Other members may have seen a later generation, but not this one.
                    assert!(response.generation_id >= client.newest, "the generation decreased");
                    client.newest = response.generation_id;
                    self.newest = self.newest.max(response.generation_id);
                    let ids = response.members.iter().map(|member| member.member_id.to_string());
                    client.phase = MemberPhase::Joined(response.generation_id, ids.collect());
                }
                Some(response) => after(client, response.error_code, response.member_id.as_str()),
            },
            MemberPhase::Joined(generation, ids) => {
                let parts: Vec<(String, String)> =
                    ids.into_iter().map(|id| (id.clone(), format!("{generation} {id}"))).collect();
                let parts: Vec<(&str, &str)> = parts.iter().map(|(a, b)| (&**a, &**b)).collect();
                let ticket = world.send_sync(&client.joiner.id, generation, &parts);
                client.phase = MemberPhase::Syncing(ticket, generation);
            }
            MemberPhase::Syncing(ticket, generation) => match world.synced(ticket) {
                None => client.phase = MemberPhase::Syncing(ticket, generation),
                Some(response) if response.error_code.is_none() => {
                    let part = String::from_utf8(response.assignment.to_vec()).unwrap();
                    self.own(index, generation, part);
                    self.clients[index].phase = MemberPhase::Stable(generation);
                }
                Some(response) => after(client, response.error_code, ""),
            },
            MemberPhase::Stable(generation) => {
                let code = world.heartbeat(&client.joiner.id, generation);
                if code.is_none() {
                    assert_eq!(generation, self.newest, "an older generation has to join");
                    client.phase = MemberPhase::Stable(generation);
                } else {
                    after(client, code, "");
                }
            }
        }
    }

    /// Records an assignment. In one generation no two members may get the same.
    fn own(&mut self, index: usize, generation: i32, part: String) {
        let id = self.clients[index].joiner.id.clone();
        let before = self.parts.insert((generation, id.clone()), part.clone());
        assert!(
            before.is_none_or(|before| before == part),
            "the assignment changed within a generation"
        );
        if part.is_empty() {
            return;
        }
        // A static member's assignment passes to the member that replaces it.
        let is_static = self.clients[index].joiner.instance_id.is_some();
        let owner = self.owners.insert((generation, part), id.clone());
        assert!(
            is_static || owner.is_none_or(|owner| owner == id),
            "two members have the same assignment"
        );
    }

    fn play(&mut self, rng: &mut Rng) {
        for _ in 0..STEPS {
            let index = rng.below(MEMBERS as u64) as usize;
            match rng.below(20) {
                0 => {
                    self.meet("silence");
                    self.world.pass(rng.within(1, SESSION_MS as u64 * 2));
                }
                1 => {
                    self.meet("coordinator died");
                    self.world.crash();
                    // In-flight responses are lost with the connections.
                    for client in &mut self.clients {
                        if matches!(
                            client.phase,
                            MemberPhase::Joining(_) | MemberPhase::Syncing(..)
                        ) {
                            client.phase = MemberPhase::Out;
                        }
                    }
                }
                // It stops waiting and repeats its request, or starts again.
                2 => {
                    self.meet("gave up");
                    self.clients[index].phase = MemberPhase::Out;
                }
                3 => {
                    self.meet("started anew");
                    let client = &mut self.clients[index];
                    client.joiner.id.clear();
                    client.phase = MemberPhase::Out;
                }
                4 => {
                    self.meet("left");
                    let id = self.clients[index].joiner.id.clone();
                    self.world.leave(&id);
                    self.clients[index].joiner.id.clear();
                    self.clients[index].phase = MemberPhase::Out;
                }
                5 => self.ask_late(index),
                _ => {
                    self.world.pass(rng.below(500));
                    self.act(index);
                    self.trace(|run| format!("{index} is {:?}", run.clients[index].phase));
                }
            }
        }
    }

    /// Delivers a late request from the previous generation.
    fn ask_late(&mut self, index: usize) {
        let client = &self.clients[index];
        if client.newest < 2 || client.joiner.id.is_empty() {
            return;
        }
        let code = self.world.heartbeat(&client.joiner.id, client.newest - 1);
        assert!(!code.is_none(), "an older generation continues");
        self.meet("late request");
    }

    /// Runs without further faults until every member has an assignment.
    fn heal(&mut self) {
        for _ in 0..400 {
            for index in 0..self.clients.len() {
                self.act(index);
            }
            self.world.pass(1_000);
            let settled = |client: &ClassicClient| match client.phase {
                MemberPhase::Stable(generation) => generation == self.newest,
                _ => false,
            };
            if self.clients.iter().all(settled) {
                return;
            }
        }
        panic!("the group does not converge");
    }
}

fn after(client: &mut ClassicClient, code: ErrorCode, id: &str) {
    client.phase = MemberPhase::Out;
    match code {
        ErrorCode::MEMBER_ID_REQUIRED => client.joiner.id = id.to_owned(),
        ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_INSTANCE_ID => client.joiner.id.clear(),
        ErrorCode::ILLEGAL_GENERATION | ErrorCode::REBALANCE_IN_PROGRESS => {}
        other => panic!("{other}"),
    }
}

fn run(bug: CoordinatorBug) -> impl Fn(u64, bool) -> Outcome {
    move |seed, is_traced| {
        let mut rng = Rng::new(seed);
        let mut run = ClassicGroupSimulation::new(&mut rng, is_traced);
        run.world.plant(bug);
        let violation = quietly(|| {
            run.play(&mut rng);
            run.heal();
            Ok(())
        });
        let millis = run.world.elapsed_ms();
        (Report { millis, ..run.report }, violation.err())
    }
}

#[test]
fn groups_converge_with_distinct_assignments() {
    let expected =
        ["coordinator died", "gave up", "late request", "left", "silence", "started anew"];
    simulation::holds("CLASSIC_GROUP", SEEDS, run(CoordinatorBug::None), &expected);
}

#[test]
fn a_seed_gives_the_same_run_again() {
    simulation::repeats(run(CoordinatorBug::None));
}

fn found(name: &str, bug: CoordinatorBug) -> bool {
    simulation::finds("CLASSIC_GROUP", name, run(bug))
}

#[cfg(feature = "long")]
#[test]
fn planted_bugs_are_found() {
    let found = [
        found(
            "the beginning of a generation is not written",
            CoordinatorBug::GenerationNotRecorded,
        ),
        found("unwritten records count", CoordinatorBug::UnwrittenCounts),
        found("a coordinator reads too little", CoordinatorBug::LoadedToHighWatermark),
        found("a coordinator forgets groups", CoordinatorBug::GroupsForgotten),
        found("an older generation goes on", CoordinatorBug::NoGenerationFence),
        found("members are not told to join", CoordinatorBug::NoRejoinRequest),
    ];
    assert!(found.iter().all(|found| *found), "a planted bug was not found");
}
