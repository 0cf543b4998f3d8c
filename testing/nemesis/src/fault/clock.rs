//! Faults that set one node's wall clock, and set it back afterwards.

use std::fs;
use std::time::Duration;

use milena_programs::check::poll_until;

use super::contract::{ActiveFault, Fault, Hit, require_effect};
use crate::cluster::clock;
use crate::deployment::Deployment;
use crate::error::RunResult;

pub const FAULTS: &[Fault] = &[
    Fault::new("clock", "A node's clock jumps by up to six hours.", jump_by_hours)
        .needing(|needs| needs.own_clocks = true),
    Fault::new("clock-days", "A node's clock jumps by up to 30 days, or by `days`.", jump_by_days)
        .needing(|needs| needs.own_clocks = true),
];

/// All are below `producer.id.expiration.ms`, beyond which a broker forgets producers.
const JUMP_SECONDS: [i64; 6] = [-21_600, -600, -5, 5, 600, 21_600];
/// Two days outlast producer ids, and eight the retention of records and of committed offsets.
const JUMP_DAYS: [i64; 5] = [-8, -2, 2, 8, 30];
/// A node compares its clocks every 2 seconds. One that is down or frozen does not.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(3);

fn jump_by_hours(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let seconds = JUMP_SECONDS[hit.random.index(JUMP_SECONDS.len())];
    hit.detail = format!("by {seconds} s");
    jump(deployment, hit, seconds)
}

fn jump_by_days(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let days = hit.options.take("days", JUMP_DAYS[hit.random.index(JUMP_DAYS.len())])?;
    hit.detail = format!("by {days} days");
    jump(deployment, hit, days * 86_400)
}

fn jump(deployment: &Deployment, hit: &Hit, seconds: i64) -> RunResult<ActiveFault> {
    let node = deployment.members.node(hit.victim)?.clone();
    let log_start = usize::try_from(fs::metadata(node.log())?.len())?;
    clock::set_offset(&node, seconds)?;
    Ok(ActiveFault::default().on_heal_with_detail(move |_| {
        let log = fs::read(node.log())?;
        clock::set_offset(&node, 0)?;
        let is_logged = has_jump(&log, log_start);
        // An equal jump right afterwards would cancel this one, and the node would see neither.
        poll_until("true", NOTICE_TIMEOUT, || {
            Ok(fs::read(node.log()).is_ok_and(|it| has_jump(&it, log.len())).to_string())
        });
        require_effect(
            is_logged,
            format!("the node logged {} jump", if is_logged { "a" } else { "no" }),
        )
    }))
}

/// Whether a node's log reports a jump after a position.
fn has_jump(log: &[u8], position: usize) -> bool {
    let latest = String::from_utf8_lossy(log.get(position..).unwrap_or_default());
    latest.contains("the clock of this machine jumped")
}
