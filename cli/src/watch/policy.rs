//! Decides when to restart a failed process.

use std::time::Duration;

/// A process that has responded for this long counts as having started successfully.
const STEADY: Duration = Duration::from_secs(60);
/// The delay before the first restart. It doubles with each consecutive failure.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// The number of consecutive failures that counts as a crash loop.
const LOOP_FAILURES: u32 = 5;
/// The pause between attempts in a crash loop.
const LOOP_PAUSE: Duration = Duration::from_secs(300);

/// What to do after a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestartAdvice {
    /// Restart after this delay.
    Again(Duration),
    /// Restarts do not help; more of them would only add load and fill the logs.
    CrashLoop {
        /// The number of consecutive failures.
        failures: u32,
        /// The pause before the next attempt.
        pause: Duration,
    },
}

impl RestartAdvice {
    /// Returns the delay before the next start.
    pub fn pause(self) -> Duration {
        match self {
            Self::Again(pause) | Self::CrashLoop { pause, .. } => pause,
        }
    }
}

/// A restart policy based on the number of consecutive failures.
#[derive(Debug, Default)]
pub struct RestartPolicy {
    failures: u32,
}

impl RestartPolicy {
    /// Returns whether the process has failed before.
    pub fn is_restart(&self) -> bool {
        self.failures > 0
    }

    /// Records the failure of a process that had been responding for `served`.
    pub fn failed(&mut self, served: Duration) -> RestartAdvice {
        if served >= STEADY {
            self.failures = 0;
        }
        self.failures = self.failures.saturating_add(1);
        if self.failures >= LOOP_FAILURES {
            return RestartAdvice::CrashLoop { failures: self.failures, pause: LOOP_PAUSE };
        }
        RestartAdvice::Again(FIRST_PAUSE * 2_u32.pow(self.failures - 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A broker that exits immediately must not restart a thousand times an hour, and one that
    /// fails once a day must not count as a crash loop.
    #[test]
    fn failures_in_a_row_make_a_crash_loop() {
        let mut policy = RestartPolicy::default();
        assert!(!policy.is_restart());
        let seconds = |policy: &mut RestartPolicy, served| {
            policy.failed(Duration::from_secs(served)).pause().as_secs()
        };
        let pauses: Vec<u64> = (0..6).map(|_| seconds(&mut policy, 3)).collect();
        assert_eq!(pauses, [1, 2, 4, 8, 300, 300]);
        assert_eq!(seconds(&mut policy, 60), 1, "the last start has helped");
        assert_eq!(seconds(&mut policy, 0), 2);
    }
}
