//! Measures each kind of [`ClientState`] on this node, and admits its growth.

use std::fmt::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use milena_cluster::client_state::{
    ClientState, GrowthLedger, Shortage, StateLevel, kind_limit_bytes,
};
use milena_reports::format::size::format_bytes;
use parking_lot::Mutex;

use crate::request::RequestContext;
use crate::security::{Principal, Requester};

/// The characters of a client id that tell anonymous origins apart.
const MAX_CLIENT_ID_CHARS: usize = 64;
/// The portion of a node that leads all partitions which it hosts.
const WHOLE: usize = 1 << 16;

/// What the budgets of all kinds have in common.
#[derive(Debug)]
struct SharedMemory {
    all_bytes: AtomicUsize,
    kinds: [KindUsage; ClientState::ALL.len()],
}

#[derive(Debug)]
struct KindUsage {
    used_bytes: Arc<AtomicUsize>,
    /// The part of the kind's limit that applies on this node, out of [`WHOLE`].
    portion: AtomicUsize,
}

impl SharedMemory {
    /// Counts each kind as it would be after a failover.
    fn level(&self) -> StateLevel {
        let used = self.kinds.iter().map(|kind| {
            scale(kind.used_bytes.load(Relaxed), WHOLE, kind.portion.load(Relaxed).max(1))
        });
        let used_bytes = used.fold(0, usize::saturating_add);
        StateLevel { used_bytes, limit_bytes: self.all_bytes.load(Relaxed) }
    }
}

#[inline]
fn scale(bytes: usize, numerator: usize, denominator: usize) -> usize {
    usize::try_from(bytes as u128 * numerator as u128 / denominator as u128).unwrap_or(usize::MAX)
}

/// One budget for each row of the table.
#[derive(Debug)]
pub struct StateBudgets {
    shared: Arc<SharedMemory>,
    budgets: [Arc<StateBudget>; ClientState::ALL.len()],
}

impl StateBudgets {
    /// `all_bytes` is the memory for all kinds together.
    pub fn new(all_bytes: usize) -> Self {
        let unused = |_| KindUsage { used_bytes: Arc::default(), portion: WHOLE.into() };
        let kinds = ClientState::ALL.map(unused);
        let shared = Arc::new(SharedMemory { all_bytes: all_bytes.into(), kinds });
        let budgets = ClientState::ALL.map(|state| {
            let (rejections, last_rejection, ledger) = Default::default();
            Arc::new(StateBudget {
                state,
                shared: Arc::clone(&shared),
                rejections,
                last_rejection,
                ledger,
            })
        });
        Self { shared, budgets }
    }

    pub fn of(&self, state: ClientState) -> &Arc<StateBudget> {
        &self.budgets[state as usize]
    }

    pub fn all(&self) -> impl Iterator<Item = &StateBudget> {
        self.budgets.iter().map(Arc::as_ref)
    }

    /// The level of all kinds together.
    pub fn level(&self) -> StateLevel {
        self.shared.level()
    }

    /// Changes the memory for all kinds. State beyond a lowered limit stays.
    pub fn resize(&self, all_bytes: usize) {
        self.shared.all_bytes.store(all_bytes, Relaxed);
    }
}

/// The memory of one kind of state.
#[derive(Debug)]
pub struct StateBudget {
    state: ClientState,
    shared: Arc<SharedMemory>,
    rejections: AtomicU64,
    last_rejection: Mutex<Option<(String, Shortage)>>,
    ledger: Mutex<GrowthLedger>,
}

impl StateBudget {
    pub fn state(&self) -> ClientState {
        self.state
    }

    #[inline]
    fn usage(&self) -> &KindUsage {
        &self.shared.kinds[self.state as usize]
    }

    /// Returns a meter for one owner of such state.
    pub fn meter(&self) -> StateMeter {
        StateMeter { sum: self.counter(), own_bytes: AtomicUsize::new(0) }
    }

    /// The bytes in use, for owners that cannot hold a [`StateMeter`].
    pub fn counter(&self) -> Arc<AtomicUsize> {
        Arc::clone(&self.usage().used_bytes)
    }

    /// For state that only a partition's leader holds: keeps room for the partitions that a
    /// failover may bring.
    pub fn set_portion(&self, led: usize, hosted: usize) {
        let hosted = hosted.max(1);
        self.usage().portion.store(WHOLE * led.clamp(1, hosted) / hosted, Relaxed);
    }

    #[inline]
    pub fn level(&self) -> StateLevel {
        let (usage, limit) = (self.usage(), kind_limit_bytes(self.shared.all_bytes.load(Relaxed)));
        let limit_bytes = scale(limit, usage.portion.load(Relaxed), WHOLE);
        StateLevel { used_bytes: usage.used_bytes.load(Relaxed), limit_bytes }
    }

    /// Whether the origins that have caused much of the state may not add to it.
    pub fn is_tight(&self) -> bool {
        self.level().is_tight()
    }

    /// Admits a request that adds about `bytes`. One that adds nothing need not call this.
    ///
    /// # Errors
    /// When the state is at its limit, or near it and this origin has caused much of it.
    pub fn admit(&self, origin: &Origin<'_>, bytes: usize) -> Result<(), StateRefusal> {
        self.admit_at(self.level(), origin, bytes)
    }

    /// As [`Self::admit`], for state that this node decides on and another one may have to hold.
    ///
    /// # Errors
    /// As [`Self::admit`].
    pub fn admit_at(
        &self,
        level: StateLevel,
        origin: &dyn fmt::Display,
        bytes: usize,
    ) -> Result<(), StateRefusal> {
        let name = origin.to_string();
        let admitted = self.ledger.lock().admit(level, self.shared.level(), &name, bytes);
        admitted.map_err(|shortage| {
            self.rejections.fetch_add(1, Relaxed);
            let mut last = self.last_rejection.lock();
            if !matches!(*last, Some((_, Shortage::Limit))) {
                *last = Some((name, shortage));
            }
            StateRefusal { state: self.state, shortage, limit_bytes: level.limit_bytes }
        })
    }

    /// How many requests it has rejected.
    pub fn rejections(&self) -> u64 {
        self.rejections.load(Relaxed)
    }

    /// An origin that it has rejected since the last call, and why. One without fault comes first.
    pub fn take_rejection(&self) -> Option<(String, Shortage)> {
        self.last_rejection.lock().take()
    }

    /// The origin that has caused most of the growth since the node's start, unless that is little.
    pub fn largest_origin(&self) -> Option<String> {
        self.ledger.lock().largest(self.level()).map(str::to_owned)
    }
}

/// The bytes of one owner in a [`StateBudget`]. Dropping it releases them.
#[derive(Debug)]
pub struct StateMeter {
    sum: Arc<AtomicUsize>,
    own_bytes: AtomicUsize,
}

impl StateMeter {
    /// Reports what the owner holds now.
    pub fn set(&self, bytes: usize) {
        let before = self.own_bytes.swap(bytes, Relaxed);
        if before != bytes {
            self.sum.fetch_add(bytes.wrapping_sub(before), Relaxed);
        }
    }
}

impl Drop for StateMeter {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// Whom growth is counted for: a principal, or an application that has not authenticated.
#[derive(Clone, Copy, Debug)]
pub struct Origin<'a> {
    pub requester: &'a Requester,
    pub client_id: &'a str,
}

impl<'a> Origin<'a> {
    pub fn of(context: &'a RequestContext) -> Self {
        Self { requester: &context.peer.requester, client_id: &context.client_id }
    }
}

impl fmt::Display for Origin<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Requester { principal, address } = self.requester;
        if *principal != Principal::anonymous() {
            return write!(formatter, "{principal}");
        }
        // Client libraries number their instances, as in `producer-17`.
        formatter.write_str("clients named '")?;
        let mut last = None;
        for character in self.client_id.chars().take(MAX_CLIENT_ID_CHARS) {
            let is_kept = !character.is_ascii_digit() && !character.is_control();
            let shown = if is_kept { character } else { '*' };
            if is_kept || last != Some('*') {
                formatter.write_char(shown)?;
            }
            last = Some(shown);
        }
        write!(formatter, "' at {address}")
    }
}

/// Rejected growth. Its text is for the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateRefusal {
    state: ClientState,
    shortage: Shortage,
    limit_bytes: usize,
}

impl fmt::Display for StateRefusal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (row, limit) = (self.state.row(), format_bytes(self.limit_bytes as i64));
        let why = match self.shortage {
            Shortage::OwnGrowth => "this client would take too much of it",
            Shortage::Limit => "it is used up, by that or by other state of clients",
            Shortage::OtherKinds => "other state of clients leaves too little of it",
        };
        let (name, remedy) = (row.name, row.remedy);
        write!(
            formatter,
            "The node has {limit} of memory for {name}, and {why}. Give the node more memory, or \
             {remedy}."
        )
    }
}

impl std::error::Error for StateRefusal {}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn numbered_anonymous_clients_are_one_origin_and_so_are_all_clients_of_a_user() {
        let anonymous = Requester::anonymous(Ipv4Addr::LOCALHOST.into());
        let name = |requester, client_id| Origin { requester, client_id }.to_string();
        assert_eq!(name(&anonymous, "producer-17\n"), "clients named 'producer-*' at 127.0.0.1");
        let alice = Requester { principal: Principal::user("alice"), ..anonymous.clone() };
        assert_eq!(name(&alice, "billing"), "User:alice");
    }

    #[test]
    fn a_dropped_meter_releases_its_bytes() {
        let budgets = StateBudgets::new(1 << 20);
        let budget = budgets.of(ClientState::Offsets);
        let (first, second) = (budget.meter(), budget.meter());
        first.set(700);
        second.set(50);
        first.set(100);
        drop(second);
        assert_eq!(budget.level().used_bytes, 100);
    }

    #[test]
    fn a_failover_raises_the_limit_with_the_partitions_that_it_brings() {
        let budgets = StateBudgets::new(2 << 20);
        let (budget, meter) =
            (budgets.of(ClientState::Members), budgets.of(ClientState::Members).meter());
        budget.set_portion(1, 4);
        meter.set(100);
        assert_eq!(budgets.level().used_bytes, 400);
        assert_eq!(budget.level().limit_bytes, 256 << 10);
        budget.set_portion(2, 4);
        assert_eq!(budget.level().limit_bytes, 512 << 10);
    }
}
