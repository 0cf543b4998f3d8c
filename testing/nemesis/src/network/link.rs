//! A link carries data in one direction between two ends.
//!
//! As with TCP, all data eventually arrives in order, so loss only delays it. A cut holds
//! everything back until it is healed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_seeds::Rng;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::cluster::plan::NodeId;

/// The retransmission timeout: Linux's minimum.
const RETRANSMISSION: Duration = Duration::from_millis(200);
/// How many times one packet may be lost.
const MAX_LOSSES: u32 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkEnd {
    /// Any client.
    Client,
    Node(NodeId),
}

/// How a link carries data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkQuality {
    /// Nothing arrives.
    pub is_cut: bool,
    /// The percentage of packets that are lost and retransmitted.
    pub loss_percent: u64,
    pub delay: Duration,
    /// The maximum additional delay.
    pub jitter: Duration,
}

impl LinkQuality {
    pub fn cut() -> Self {
        Self { is_cut: true, ..Self::default() }
    }

    /// Returns a link with 5 to 30 percent loss.
    pub fn lossy(random: &mut Rng) -> Self {
        Self { loss_percent: 5 + random.below(26), ..Self::default() }
    }

    /// Returns a link with a delay of 20 to 200 ms, and up to as much jitter.
    pub fn slow(random: &mut Rng) -> Self {
        let delay = Duration::from_millis(20 + random.below(181));
        Self { delay, jitter: delay, ..Self::default() }
    }

    /// Draws the latency of one packet.
    pub fn latency(&self, random: &mut Rng) -> Duration {
        let jitter = u64::try_from(self.jitter.as_micros()).unwrap_or(u64::MAX);
        let mut latency = self.delay + Duration::from_micros(random.below(jitter));
        let mut wait = RETRANSMISSION;
        for _ in 0..MAX_LOSSES {
            if random.below(100) >= self.loss_percent {
                break;
            }
            latency += wait;
            wait *= 2;
        }
        latency
    }
}

/// Links by sender and receiver.
type ByEnds = BTreeMap<(LinkEnd, LinkEnd), watch::Sender<LinkQuality>>;

/// All links. A link that was never set has no fault.
#[derive(Clone, Debug, Default)]
pub struct LinkTable {
    links: Arc<Mutex<ByEnds>>,
}

impl LinkTable {
    /// Subscribes to the quality of the link from one end to another.
    pub fn get(&self, from: LinkEnd, to: LinkEnd) -> watch::Receiver<LinkQuality> {
        self.links.lock().entry((from, to)).or_default().subscribe()
    }

    /// Changes a link, unless it leads from an end to itself.
    pub fn set(&self, from: LinkEnd, to: LinkEnd, quality: LinkQuality) {
        if from != to {
            self.links.lock().entry((from, to)).or_default().send_replace(quality);
        }
    }

    pub fn heal(&self) {
        for link in self.links.lock().values() {
            link.send_replace(LinkQuality::default());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Loss delays packets, but each one eventually arrives.
    #[test]
    fn loss_makes_packets_late() {
        let mut random = Rng::from_state(1);
        let latencies = |quality: LinkQuality, random: &mut Rng| -> Vec<Duration> {
            (0..1_000).map(|_| quality.latency(random)).collect()
        };
        assert!(latencies(LinkQuality::default(), &mut random).iter().all(Duration::is_zero));
        let lossy =
            latencies(LinkQuality { loss_percent: 20, ..LinkQuality::default() }, &mut random);
        let late = lossy.iter().filter(|latency| **latency >= RETRANSMISSION).count();
        assert!((100..300).contains(&late), "{late}");
        assert!(lossy.iter().all(|latency| *latency <= RETRANSMISSION * 15));
        let delay = Duration::from_millis(50);
        let slow =
            latencies(LinkQuality { delay, jitter: delay, ..LinkQuality::default() }, &mut random);
        assert!(slow.iter().all(|latency| (delay..delay * 2).contains(latency)));
    }

    #[test]
    fn each_direction_is_its_own() {
        let links = LinkTable::default();
        let (one, other) = (LinkEnd::Node(NodeId(1)), LinkEnd::Node(NodeId(2)));
        links.set(one, other, LinkQuality::cut());
        links.set(one, one, LinkQuality::cut());
        let is_cut = |from, to| links.get(from, to).borrow().is_cut;
        assert!(is_cut(one, other) && !is_cut(other, one) && !is_cut(one, one));
        links.heal();
        assert!(!links.get(one, other).borrow().is_cut);
    }
}
