//! The clients that push metrics to a broker, with the latest metrics of each.
//!
//! Clients can invent ids freely, so their number and memory are bounded, and the least recently
//! seen client is evicted first. An evicted client starts over with its next request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Uuid;

use super::pace::{AnnouncedPush, ClientPace};
use super::report::ClientReport;
use super::subscription::RequestedMetrics;
use crate::time::MonotonicTime;

pub const MAX_CLIENTS: usize = 16_384;
/// The minimum time before an inactive client expires.
const MIN_LIFETIME: Duration = Duration::from_secs(60);
/// The number of push intervals after which an inactive client expires.
const LIFETIME_INTERVALS: u32 = 3;
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub struct ClientTable {
    clients: BTreeMap<Uuid, KnownClient>,
    /// The clients in LRU order, keyed by the sequence number of their last request.
    turns: BTreeMap<u64, Uuid>,
    last_turn: u64,
    report_bytes: usize,
    swept_at: MonotonicTime,
}

#[derive(Debug, Default)]
struct KnownClient {
    turn: u64,
    seen_at: MonotonicTime,
    pace: ClientPace,
    report: Option<(MonotonicTime, Arc<ClientReport>)>,
}

impl ClientTable {
    /// Admits a subscription request.
    ///
    /// # Errors
    /// As [`ClientPace::subscribe`].
    pub fn subscribe(
        &mut self,
        now: MonotonicTime,
        id: Uuid,
        wanted: &RequestedMetrics,
    ) -> Result<(), ErrorCode> {
        self.seen(now, id, wanted).pace.subscribe(now)
    }

    /// Admits a metrics push.
    ///
    /// # Errors
    /// As [`ClientPace::push`].
    pub fn push(
        &mut self,
        now: MonotonicTime,
        id: Uuid,
        wanted: &RequestedMetrics,
        push: &AnnouncedPush,
        limit_bytes: usize,
    ) -> Result<(), ErrorCode> {
        self.seen(now, id, wanted).pace.push(now, push, limit_bytes)
    }

    pub fn fail(&mut self, id: Uuid, error: ErrorCode) {
        if let Some(client) = self.clients.get_mut(&id) {
            client.pace.fail(error);
        }
    }

    /// Stores a client's metrics, replacing its earlier ones. Those of all clients stay within
    /// `max_bytes`.
    pub fn keep(
        &mut self,
        now: MonotonicTime,
        id: Uuid,
        mut report: ClientReport,
        max_bytes: usize,
    ) {
        let Some(client) = self.clients.get_mut(&id) else { return };
        if let Some((_, earlier)) = client.report.take() {
            self.report_bytes -= earlier.size_bytes();
            report.continue_from(&earlier);
        }
        self.report_bytes += report.size_bytes();
        client.report = Some((now, Arc::new(report)));
        while self.report_bytes > max_bytes && !self.clients.is_empty() {
            self.forget_oldest();
        }
    }

    /// Returns the latest report of each live client, with its age.
    pub fn reports(&self, now: MonotonicTime) -> Vec<(Uuid, Duration, Arc<ClientReport>)> {
        let running = |client: &KnownClient| !client.is_over(now) && !client.pace.has_ended();
        let known = self.clients.iter().filter(|(_, client)| running(client));
        known
            .filter_map(|(id, client)| {
                let (at, report) = client.report.as_ref()?;
                Some((*id, now.since(*at), report.clone()))
            })
            .collect()
    }

    pub fn count(&self, now: MonotonicTime) -> usize {
        self.clients.values().filter(|client| !client.is_over(now)).count()
    }

    /// Marks the client as just seen and returns its entry.
    fn seen(
        &mut self,
        now: MonotonicTime,
        id: Uuid,
        wanted: &RequestedMetrics,
    ) -> &mut KnownClient {
        self.sweep(now);
        if !self.clients.contains_key(&id) && self.clients.len() >= MAX_CLIENTS {
            self.forget_oldest();
        }
        // Only a newly added client has turn 0.
        self.last_turn += 1;
        let turn = self.last_turn;
        let client = self.clients.entry(id).or_default();
        self.turns.remove(&client.turn);
        self.turns.insert(turn, id);
        client.turn = turn;
        client.seen_at = now;
        client.pace.follow(wanted.id(id), wanted.interval);
        client
    }

    fn sweep(&mut self, now: MonotonicTime) {
        if now.since(self.swept_at) < SWEEP_INTERVAL {
            return;
        }
        self.swept_at = now;
        let over = self.clients.iter().filter(|(_, client)| client.is_over(now));
        let over: Vec<Uuid> = over.map(|(id, _)| *id).collect();
        over.into_iter().for_each(|id| self.forget(id));
    }

    fn forget_oldest(&mut self) {
        assert_eq!(self.turns.len(), self.clients.len(), "the LRU order differs from the clients");
        if let Some((_, id)) = self.turns.first_key_value() {
            self.forget(*id);
        }
    }

    fn forget(&mut self, id: Uuid) {
        let Some(client) = self.clients.remove(&id) else { return };
        self.turns.remove(&client.turn);
        if let Some((_, report)) = client.report {
            self.report_bytes -= report.size_bytes();
        }
    }
}

impl KnownClient {
    /// Returns whether the client has been inactive long enough to expire.
    fn is_over(&self, now: MonotonicTime) -> bool {
        let lifetime = self.pace.interval().saturating_mul(LIFETIME_INTERVALS).max(MIN_LIFETIME);
        now.since(self.seen_at) > lifetime
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::otlp::PointKind;

    use super::*;
    use crate::client_metrics::ClientDataPoint;

    fn wanted() -> RequestedMetrics {
        let mut wanted = RequestedMetrics::default();
        wanted.interval = Duration::from_secs(60);
        wanted
    }

    fn report(name: &str, kind: PointKind, value: f64) -> ClientReport {
        let name = name.to_owned();
        let figures = vec![ClientDataPoint { name, attributes: Vec::new(), kind, value }];
        ClientReport { figures, ..ClientReport::default() }
    }

    fn at(seconds: u64) -> MonotonicTime {
        MonotonicTime(seconds * 1000)
    }

    /// Clients that invent ids must not exhaust memory or evict active clients.
    #[test]
    fn the_clients_that_are_silent_for_longest_are_forgotten() {
        let (mut table, wanted) = (ClientTable::default(), wanted());
        let id = |number: usize| Uuid::from_u128(number as u128);
        for number in 0..MAX_CLIENTS {
            table.subscribe(at(1), id(number), &wanted).unwrap();
            table.keep(at(1), id(number), report("a", PointKind::Gauge, 1.0), usize::MAX);
        }
        assert!(table.subscribe(at(2), id(0), &wanted).is_err(), "it is known");
        table.subscribe(at(2), id(MAX_CLIENTS), &wanted).unwrap();
        assert_eq!((table.count(at(2)), table.turns.len()), (MAX_CLIENTS, MAX_CLIENTS));
        let known = table.reports(at(2));
        assert_eq!((known[0].0, known[1].0), (id(0), id(2)), "1 was silent for longest");
        assert_eq!(table.count(at(182)), 2, "the others have not asked for three intervals");
        table.subscribe(at(190), id(7), &wanted).unwrap();
        assert_eq!((table.clients.len(), table.turns.len()), (1, 1));
        assert_eq!(table.report_bytes, 0);
    }

    #[test]
    fn the_oldest_metrics_make_way_for_new_ones() {
        let (mut table, one) = (ClientTable::default(), || report("a", PointKind::Gauge, 1.0));
        let ids = [1, 2, 3].map(Uuid::from_u128);
        for id in ids {
            table.subscribe(at(1), id, &wanted()).unwrap();
            table.keep(at(1), id, one(), 2 * one().size_bytes());
        }
        assert!(table.reports(at(1)).iter().map(|it| &it.0).eq(&ids[1..]));
    }

    /// Deltas accumulate across pushes, and values that the client no longer reports are dropped.
    #[test]
    fn changes_are_summed_up() {
        let (mut table, wanted, id) = (ClientTable::default(), wanted(), Uuid::from_u128(1));
        table.subscribe(at(1), id, &wanted).unwrap();
        table.keep(at(1), id, report("sum", PointKind::Delta, 2.0), usize::MAX);
        table.keep(at(2), id, report("sum", PointKind::Delta, 3.0), usize::MAX);
        table.keep(at(3), id, report("now", PointKind::Gauge, 1.0), usize::MAX);
        table.keep(at(4), id, report("then", PointKind::Gauge, 1.0), usize::MAX);
        let known = table.reports(at(5)).remove(0);
        let metrics = known.2.figures.iter().map(|one| (one.name.as_str(), one.value));
        assert_eq!(metrics.collect::<Vec<_>>(), [("sum", 5.0), ("then", 1.0)]);
        assert_eq!(known.1, Duration::from_secs(1));
    }
}
