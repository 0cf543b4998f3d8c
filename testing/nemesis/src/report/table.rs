//! The outcome of a run as text.

use std::fmt;

use super::outcome::RunOutcome;
use super::statistics::DurationSummary;
use crate::history::check::anomaly::Anomaly;

const HEADS: [&str; 8] = [
    "Fault",
    "Rounds",
    "Write gap",
    "Follower gap",
    "Back in sync",
    "Whole",
    "Elected",
    "Controller gap",
];

impl fmt::Display for RunOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let setting = &self.setting;
        let span = setting.seconds.map_or(String::new(), |seconds| format!(" {seconds} s,"));
        writeln!(
            f,
            "{}, nodes: {}, {}, {} partitions, {} records/s,{span} seed {}",
            setting.broker,
            setting.nodes,
            setting.network,
            setting.partitions,
            setting.rate,
            setting.seed
        )?;
        let count = |anomaly| self.verdict.findings.count(anomaly);
        writeln!(
            f,
            "{} acknowledged, {} lost, {} duplicated, {} reordered, {} aborted reads",
            self.verdict.acknowledged,
            count(Anomaly::LostWrite) + count(Anomaly::Unseen),
            count(Anomaly::Duplicate),
            count(Anomaly::NonmonotonicSend) + count(Anomaly::InternalNonmonotonicSend),
            count(Anomaly::AbortedRead),
        )?;
        writeln!(f)?;
        writeln!(f, "| {} |", HEADS.join(" | "))?;
        writeln!(f, "| {} |", HEADS.map(|_| "---").join(" | "))?;
        for (kind, metrics) in &self.figures {
            writeln!(
                f,
                "| {} | {} | {} | {} | {} | {} | {} | {} |",
                kind.name(),
                metrics.rounds,
                cell(metrics.write_gap),
                cell(metrics.follower_gap),
                cell(metrics.back_in_sync),
                cell(metrics.whole),
                cell(metrics.elected),
                cell(metrics.controller_gap),
            )?;
        }
        writeln!(f, "p50 / p99 / max in ms, (count)")?;
        writeln!(f)?;
        if self.tier_violations.as_ref().is_some_and(Vec::is_empty) {
            writeln!(f, "the final read came from the bucket, and all objects are intact")?;
        }
        for violation in self.tier_violations.iter().flatten() {
            writeln!(f, "VIOLATION: {violation}")?;
        }
        if !self.was_read_to_the_end {
            writeln!(f, "VIOLATION: the last read did not reach the end of every partition")?;
        }
        if let Some(count) = self.unconfirmed.filter(|count| *count > 0) {
            writeln!(f, "VIOLATION: {count} records were not acknowledged with their offset")?;
        }
        if self.not_whole > 0 {
            let count = self.not_whole;
            writeln!(f, "VIOLATION: the cluster did not recover in time from {count} faults")?;
        }
        if self.ended_by_itself > 0 {
            let weight = if self.crashes() > 0 { "VIOLATION" } else { "allowed" };
            writeln!(f, "{weight}: {} times a node ended by itself", self.ended_by_itself)?;
        }
        if let Some(queue) = &self.queue {
            writeln!(f, "{queue}")?;
        }
        write!(f, "{}", self.verdict)?;
        self.table.as_ref().map_or(Ok(()), |table| write!(f, "\n{table}"))
    }
}

fn cell(spread: DurationSummary) -> String {
    let DurationSummary { count, p50_ms, p99_ms, max_ms } = spread;
    if count == 0 {
        return "–".to_owned();
    }
    format!("{p50_ms} / {p99_ms} / {max_ms} ({count})")
}
