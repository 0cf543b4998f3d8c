//! Elections in which all voters time out at once: how many need more than one round, with ranks
//! and with plain jitter.
//!
//! `cargo xtask elections` runs 10,000 of each kind with `QUORUM_ELECTIONS`.

use milena_cluster::quorum::{KraftRules, QuorumRules};
use milena_protocol::ids::Offset;
use milena_seeds::{quick_or_long, simulation};

use crate::quorum_sim::bugs::{JitterOfAllSlots, JitterOfOneSlot};
use crate::quorum_sim::checks::Violation;
use crate::quorum_sim::plan::QuorumFaultPlan;
use crate::quorum_sim::world::World;

/// The number of elections of each kind in every `cargo test`.
const ELECTIONS: u64 = 100;

/// How the voters come to time out at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TimeoutCause {
    /// Their waits start in the same millisecond.
    Together,
    /// Their waits end in the same millisecond, because all were paused for longer. All become
    /// candidates and the votes are split; the rounds after that are counted.
    Tie,
}

struct ElectionOutcome {
    /// The number of epochs until a leader had committed a record; after a tie, the additional
    /// rounds.
    rounds: u64,
    /// The milliseconds until then, from the start or the end of the waits.
    millis: u64,
}

fn election<R: QuorumRules>(
    seed: u64,
    (voters, delay, cause): (usize, u64, TimeoutCause),
) -> Result<ElectionOutcome, Violation> {
    let mut world = World::<R>::planned(seed, QuorumFaultPlan::election(voters, delay));
    if cause == TimeoutCause::Tie {
        world.hold_up()?;
    }
    let begun = world.now();
    let of =
        |world: &World<R>| world.leaders().into_iter().find(|id| world.applied(*id) > Offset::ZERO);
    // Half a minute, because plain jitter can split the votes several times.
    for _ in 0..6 {
        if world.until(|world| of(world).is_some())? {
            break;
        }
    }
    let leader = of(&world).ok_or("no leader was elected")?;
    let epochs: u64 = world.epoch(leader).map_or(0, |epoch| epoch.0.unsigned_abs().into());
    // If one candidate got its votes before the others started, there was no tie and no further
    // round.
    let rounds = if cause == TimeoutCause::Tie { epochs.saturating_sub(1) } else { epochs };
    Ok(ElectionOutcome { rounds, millis: world.now() - begun })
}

/// Runs elections and prints a summary. Returns how many needed another round.
fn play<R: QuorumRules>(waits: &str, elections: u64, scene: (usize, u64, TimeoutCause)) -> u64 {
    let (voters, delay, cause) = scene;
    let (mut again, mut rounds, mut millis) = (0, 0, 0);
    for seed in 0..elections {
        let outcome = election::<R>(seed, scene).expect("a leader is elected");
        again += u64::from(outcome.rounds > 1);
        rounds += outcome.rounds;
        millis += outcome.millis;
    }
    let cause = match cause {
        TimeoutCause::Together => "begin together",
        TimeoutCause::Tie => "all stand together",
    };
    let mean = millis / elections.max(1);
    let scene = format!("{voters} | {delay} | {cause}");
    println!("election | {waits} | {scene} | {elections} | {again} | {rounds} | {mean}");
    again
}

#[test]
fn voters_that_time_out_at_once_rarely_need_a_second_round() {
    let elections = simulation::number("QUORUM", "ELECTIONS").unwrap_or(ELECTIONS);
    let (mut with_coin, mut without) = (0, 0);
    let scenes = [(5, 3), (5, 5), (5, 7), (100, 3), (100, 5), (100, 7)];
    for cause in [TimeoutCause::Together, TimeoutCause::Tie] {
        for (delay, voters) in scenes.into_iter().step_by(quick_or_long(3, 1)) {
            let scene = (voters, delay, cause);
            let again = play::<KraftRules>("common coin", elections, scene);
            assert!(again * 100 <= elections * 2, "{again} of {elections} need a second round");
            with_coin += again;
            without += play::<JitterOfOneSlot>("jitter, one slot", elections, scene);
            play::<JitterOfAllSlots>("jitter, all slots", elections, scene);
        }
    }
    assert!(with_coin < without, "the ranks have no effect: {with_coin} and {without}");
}
