//! How a coordinator asks for memory before a request makes its state grow.

use crate::client_state::ClientState;

/// What a request would add.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth {
    /// New state, which the budget must admit.
    New,
    /// What an existing member or a running transaction needs to go on. It may exceed the limit.
    Ongoing,
}

pub trait GrowthGate {
    /// Admits about `bytes` more of this state. No growth is always admitted.
    ///
    /// # Errors
    /// The reason, for the client. The request must then change nothing.
    fn admit(&self, state: ClientState, growth: Growth, bytes: usize) -> Result<(), String>;
}

/// Admits everything.
#[derive(Clone, Copy, Debug)]
pub struct Unlimited;

impl GrowthGate for Unlimited {
    fn admit(&self, _: ClientState, _: Growth, _: usize) -> Result<(), String> {
        Ok(())
    }
}
