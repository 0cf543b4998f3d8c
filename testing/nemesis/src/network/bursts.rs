//! Simulates packet loss between network namespaces by repeatedly disconnecting a cable for short
//! bursts.

use std::io;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

use milena_seeds::Rng;

/// The minimum and maximum burst length in milliseconds. Both are below Linux's retransmission
/// timeout.
const SILENCE_MILLIS: (u64, u64) = (10, 100);

/// A burst in which every packet is lost, and the time until the next one.
#[derive(Clone, Copy, Debug)]
struct LossBurst {
    silent: Duration,
    open: Duration,
}

impl LossBurst {
    /// Draws a burst. Bursts take up this percentage of the time.
    fn choose(percent: u64, random: &mut Rng) -> Self {
        let (least, most) = SILENCE_MILLIS;
        let silent = Duration::from_millis(least + random.below(most - least + 1));
        let percent = u32::try_from(percent.clamp(1, 100)).unwrap_or(100);
        Self { silent, open: silent * (100 - percent) / percent }
    }
}

/// Generates loss bursts until it is stopped.
#[derive(Debug)]
pub struct LossInjector {
    /// Never used for sending. Dropping it stops the thread.
    over: Sender<()>,
    thread: JoinHandle<io::Result<()>>,
}

impl LossInjector {
    /// Starts bursts that take up this percentage of the time. `open(false)` drops every packet,
    /// `open(true)` none.
    pub fn begin(
        percent: u64,
        random: Rng,
        open: impl Fn(bool) -> io::Result<()> + Send + 'static,
    ) -> Self {
        let (over, listening) = mpsc::channel();
        let thread =
            std::thread::spawn(move || run_loss_bursts(percent, random, &open, &listening));
        Self { over, thread }
    }

    /// Stops the bursts, so that no more packets are lost.
    ///
    /// # Errors
    /// When `open` failed during a burst.
    pub fn end(self) -> io::Result<()> {
        drop(self.over);
        match self.thread.join() {
            Ok(result) => result,
            Err(panic) => std::panic::resume_unwind(panic),
        }
    }
}

fn run_loss_bursts(
    percent: u64,
    mut random: Rng,
    open: &dyn Fn(bool) -> io::Result<()>,
    listening: &Receiver<()>,
) -> io::Result<()> {
    loop {
        let burst = LossBurst::choose(percent, &mut random);
        open(false)?;
        let was_ended = is_over(listening, burst.silent);
        open(true)?;
        if was_ended || is_over(listening, burst.open) {
            return Ok(());
        }
    }
}

/// Waits for the duration or until the bursts are stopped, and returns whether they were.
fn is_over(listening: &Receiver<()>, span: Duration) -> bool {
    listening.recv_timeout(span) != Err(RecvTimeoutError::Timeout)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;

    use super::*;

    #[test]
    fn bursts_take_their_share_of_the_time() {
        let mut random = Rng::from_state(1);
        for percent in [5, 17, 30] {
            let bursts: Vec<LossBurst> =
                (0..100).map(|_| LossBurst::choose(percent, &mut random)).collect();
            let silent: Duration = bursts.iter().map(|burst| burst.silent).sum();
            let all: Duration = bursts.iter().map(|burst| burst.silent + burst.open).sum();
            let share = silent.as_secs_f64() / all.as_secs_f64() * 100.0;
            assert!((share - percent as f64).abs() < 0.1, "{share}");
            assert!(bursts.iter().any(|burst| burst.silent != bursts[0].silent));
        }
    }

    /// Even a short fault must lose packets, and must reconnect the node afterwards.
    #[test]
    fn there_is_a_burst_and_its_end() {
        let seen = Arc::new(Mutex::new(Vec::new()));
        let reported = Arc::clone(&seen);
        let bursts = LossInjector::begin(30, Rng::from_state(1), move |is_open| {
            reported.lock().push(is_open);
            Ok(())
        });
        bursts.end().unwrap();
        let seen = seen.lock();
        assert_eq!((seen.first(), seen.last()), (Some(&false), Some(&true)));
    }
}
