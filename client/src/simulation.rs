//! What code needs to know about the simulated network that it may run in.
//!
//! Only a build with the feature `simulation` and with debug assertions can run in one. In any
//! other, the compiler removes the code that depends on it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

pub use milena_base::entropy::{draw, seed};

/// Returns whether this runs in a simulation, where no thread may be started.
#[inline]
pub fn is_active() -> bool {
    cfg_select! {
        all(feature = "simulation", debug_assertions) => turmoil::in_simulation(),
        _ => false,
    }
}

/// Returns the simulated time since 1970; `None` outside of a simulation.
#[inline]
pub fn since_epoch() -> Option<Duration> {
    #[cfg(all(feature = "simulation", debug_assertions))]
    if let Some(since) = turmoil::since_epoch() {
        return Some(since);
    }
    None
}

thread_local! {
    /// Hosts towards which messages are dropped, with the number of cuts that affect each.
    static CUTS: RefCell<BTreeMap<IpAddr, usize>> = const { RefCell::new(BTreeMap::new()) };
}

/// Marks a host as one to which messages may be dropped from now on.
pub fn cut(host: IpAddr) {
    CUTS.with_borrow_mut(|cuts| *cuts.entry(host).or_default() += 1);
}

/// Undoes one [`cut`].
pub fn reconnect(host: IpAddr) {
    CUTS.with_borrow_mut(|cuts| {
        if let Some(count) = cuts.get_mut(&host) {
            *count -= 1;
            if *count == 0 {
                cuts.remove(&host);
            }
        }
    });
}

/// Returns whether messages to a host may be dropped.
pub fn is_cut(host: IpAddr) -> bool {
    CUTS.with_borrow(|cuts| cuts.contains_key(&host))
}
