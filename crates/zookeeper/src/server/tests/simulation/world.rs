//! The leaders, the log, the network and the faults.

use std::collections::VecDeque;

use bytes::Bytes;
use milena_seeds::Rng;

use super::client::{ModelClient, Observations, REGISTER, Verdict};
use crate::log::{Recovered, Replay};
use crate::outboxes::Output;
use crate::server::rounds::{Round, TICK_MS};
use crate::server::state::{PlantedBug, Server};
use crate::server::tests::examples::{client_at, now, settings};

pub const BELIEVES_IN_ENDED_SESSION: &str = "a client believes in a session that has ended";
pub const REPLAY_FAILS: &str = "the log cannot be replayed";

const STEP_MS: u64 = 20;
/// How often a server's invariants are checked.
const CHECK_MS: u64 = 500;
const FAULTS_UNTIL_MS: u64 = 40_000;
const END_MS: u64 = 60_000;
/// The first clients neither pause nor get cut off, so their sessions must never expire.
const RELIABLE_CLIENTS: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    Server(PlantedBug),
    NoGraceAfterFailover,
    DeletesLogAtSnapshotStart,
}

struct Leader {
    server: Server,
    /// The round that is being replicated, and the register's version in it.
    in_flight: Option<(Round, i32)>,
    snapshot_start: usize,
    frozen_until_ms: u64,
    /// When a deposed leader finds out.
    ends_at_ms: u64,
}

/// A TCP connection. Each step delivers a prefix of each queue.
struct Link {
    id: u64,
    leader: usize,
    requests: VecDeque<Bytes>,
    outputs: VecDeque<Output>,
}

struct Host {
    client: ModelClient,
    link: Option<Link>,
    paused_until_ms: u64,
    /// The deposed leader that is the only one it can reach.
    confined_to: Option<usize>,
}

pub struct World {
    random: Rng,
    defect: Option<Defect>,
    now_ms: u64,
    next_fault_ms: u64,
    next_connection: u64,
    log: Vec<Bytes>,
    log_start: usize,
    /// Every leader so far. Only the last one can commit.
    leaders: Vec<Leader>,
    hosts: Vec<Host>,
    observed: Observations,
}

impl World {
    pub fn new(seed: u64, defect: Option<Defect>) -> Self {
        let host = |index| Host {
            client: ModelClient::new(index < RELIABLE_CLIENTS, seed.is_multiple_of(4)),
            link: None,
            paused_until_ms: 0,
            confined_to: None,
        };
        Self {
            random: Rng::new(seed),
            defect,
            now_ms: 0,
            next_fault_ms: 2000,
            next_connection: 0,
            log: Vec::new(),
            log_start: 0,
            leaders: Vec::new(),
            hosts: (0..5).map(host).collect(),
            observed: Observations::default(),
        }
    }

    pub fn run(mut self) -> Verdict {
        self.elect()?;
        while self.now_ms < END_MS {
            self.now_ms += STEP_MS;
            if self.now_ms >= self.next_fault_ms && self.now_ms < FAULTS_UNTIL_MS {
                self.inject_fault()?;
            }
            for leader in 0..self.leaders.len() {
                self.step_leader(leader)?;
            }
            for host in 0..self.hosts.len() {
                self.step_host(host)?;
            }
            self.check_beliefs()?;
        }
        self.check_progress()
    }

    fn current(&self) -> usize {
        self.leaders.len() - 1
    }

    fn replay(&self, uncommitted: &[Bytes]) -> Result<Recovered, &'static str> {
        let mut replay = Replay::default();
        for (offset, value) in (0..).zip(self.log.iter().chain(uncommitted)).skip(self.log_start) {
            replay.apply(offset, value).map_err(|_| REPLAY_FAILS)?;
        }
        replay.finish((self.log.len() + uncommitted.len()) as i64).map_err(|_| REPLAY_FAILS)
    }

    fn elect(&mut self) -> Verdict {
        let epoch = self.leaders.len() as i32;
        let mut server = Server::new(self.replay(&[])?, epoch, settings(), now(self.now_ms));
        match self.defect {
            Some(Defect::Server(bug)) => server.planted_bug = Some(bug),
            Some(Defect::NoGraceAfterFailover) => {
                let all: Vec<_> = server.sessions.iter().map(|(id, it)| (id, it.terms)).collect();
                all.into_iter().for_each(|(id, terms)| server.sessions.insert(id, terms, None, 0));
            }
            _ => {}
        }
        if register_version(&server) < self.observed.acknowledged_version {
            return Err("an acknowledged write is lost");
        }
        let (snapshot_start, frozen_until_ms, ends_at_ms) = (0, 0, u64::MAX);
        let leader =
            Leader { server, in_flight: None, snapshot_start, frozen_until_ms, ends_at_ms };
        self.leaders.push(leader);
        Ok(())
    }

    fn inject_fault(&mut self) -> Verdict {
        let (current, duration_ms) = (self.current(), self.random.within(100, 9000));
        let until_ms = self.now_ms + duration_ms;
        self.next_fault_ms = self.now_ms + 4000;
        match self.random.below(4) {
            0 => {
                self.leaders[current].frozen_until_ms = until_ms;
                self.next_fault_ms += duration_ms;
                return Ok(());
            }
            1 => self.leaders[current].ends_at_ms = self.now_ms,
            _ => {
                self.leaders[current].ends_at_ms = until_ms;
                // One writer moves to the successor while the old lease is still valid.
                self.hosts[0].link = None;
                for host in &mut self.hosts[RELIABLE_CLIENTS..] {
                    host.confined_to = self.random.one_in(2).then_some(current);
                }
            }
        }
        // Any prefix of the round may have reached the successor.
        if let Some((round, _)) = &self.leaders[current].in_flight {
            self.log
                .extend_from_slice(&round.records[..self.random.index(round.records.len() + 1)]);
        }
        self.elect()
    }

    fn step_leader(&mut self, index: usize) -> Verdict {
        let (now_ms, is_current) = (self.now_ms, index == self.current());
        let leader = &mut self.leaders[index];
        if now_ms < leader.frozen_until_ms || now_ms >= leader.ends_at_ms {
            return Ok(());
        }
        if now_ms.is_multiple_of(TICK_MS) {
            leader.server.tick(now(now_ms));
        }
        if is_current
            && self.random.one_in(2)
            && let Some((round, version)) = leader.in_flight.take()
        {
            if round.starts_snapshot {
                leader.snapshot_start = self.log.len();
            }
            if round.ends_snapshot || self.defect == Some(Defect::DeletesLogAtSnapshotStart) {
                self.log_start = self.log_start.max(leader.snapshot_start);
            }
            self.log.extend(round.records);
            self.observed.committed_version = version;
            leader.server.commit_round(now(now_ms));
        }
        let links = self.hosts.iter_mut().filter_map(|host| host.link.as_mut());
        for link in links.filter(|link| link.leader == index) {
            while !self.random.one_in(3)
                && let Some(frames) = link.requests.pop_front()
            {
                leader.server.receive(link.id, frames, now(now_ms));
            }
        }
        if now_ms.is_multiple_of(CHECK_MS) {
            leader.server.check_invariants();
        }
        while let Some(output) = leader.server.next_output() {
            leader.server.report_sent(output.connection, output.frames.len(), now(now_ms));
            let mut links = self.hosts.iter_mut().filter_map(|host| host.link.as_mut());
            if let Some(link) = links.find(|link| link.id == output.connection) {
                link.outputs.push_back(output);
            }
        }
        let Some(round) = leader.server.take_round(now(now_ms)) else { return Ok(()) };
        let server = &self.leaders[index].server;
        if is_current && self.random.one_in(40) && self.replay(&round.records)?.tree != server.tree
        {
            return Err("the replayed tree differs from the leader's");
        }
        let version = register_version(server);
        self.leaders[index].in_flight = Some((round, version));
        Ok(())
    }

    fn step_host(&mut self, index: usize) -> Verdict {
        let (now_ms, current) = (self.now_ms, self.current());
        let host = &mut self.hosts[index];
        let has_faults = now_ms < FAULTS_UNTIL_MS;
        if has_faults && index >= RELIABLE_CLIENTS && self.random.one_in(700) {
            host.paused_until_ms = now_ms + self.random.below(8000);
        }
        if now_ms < host.paused_until_ms {
            return Ok(());
        }
        host.confined_to.take_if(|leader| now_ms >= self.leaders[*leader].ends_at_ms);
        let Some(link) = &mut host.link else {
            self.next_connection += 1;
            let (id, leader) = (self.next_connection, host.confined_to.unwrap_or(current));
            let password = u128::from(self.random.draw()).to_le_bytes();
            self.leaders[leader].server.open(id, client_at("127.0.0.1:1"), password);
            let requests = VecDeque::from([host.client.connect(now_ms)]);
            host.link = Some(Link { id, leader, requests, outputs: VecDeque::new() });
            return Ok(());
        };
        let mut is_lost = now_ms >= self.leaders[link.leader].ends_at_ms
            || host.confined_to.is_some_and(|leader| leader != link.leader)
            || has_faults && self.random.one_in(300);
        while !self.random.one_in(3)
            && let Some(output) = link.outputs.pop_front()
        {
            host.client.receive(&output.frames, now_ms, &mut self.observed)?;
            is_lost |= output.is_last;
        }
        link.requests.extend(host.client.act(now_ms, &mut self.random, &self.observed));
        if is_lost || host.client.has_timed_out(now_ms) {
            // The server may never learn that a connection has ended.
            if self.random.one_in(2) {
                self.leaders[link.leader].server.close(link.id);
            }
            host.link = None;
        }
        Ok(())
    }

    fn check_beliefs(&self) -> Verdict {
        let sessions = &self.leaders[self.current()].server.sessions;
        let mut believed = self.hosts.iter().filter_map(|it| it.client.live_session(self.now_ms));
        if believed.all(|id| sessions.get(id).is_some()) {
            Ok(())
        } else {
            Err(BELIEVES_IN_ENDED_SESSION)
        }
    }

    /// Long after the last fault, abandoned sessions are gone and clients are served.
    fn check_progress(&self) -> Verdict {
        let server = &self.leaders[self.current()].server;
        // A client that is replacing its session may briefly have two.
        if server.sessions.count() > 2 * self.hosts.len() {
            return Err("abandoned sessions do not expire");
        }
        let mut reliable = self.hosts[..RELIABLE_CLIENTS].iter();
        let is_served = reliable.all(|host| host.client.live_session(self.now_ms).is_some());
        if is_served && self.observed.acknowledged_version > 10 && self.log_start > 0 {
            Ok(())
        } else {
            Err("the service makes no progress, or takes no snapshot")
        }
    }
}

fn register_version(server: &Server) -> i32 {
    server.tree.node(REGISTER).map_or(0, |node| node.version)
}
