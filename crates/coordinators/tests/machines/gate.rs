//! A node's memory as coordinators see it.

use milena_cluster::client_state::ClientState;
use milena_cluster::coordinator::{Growth, GrowthGate};

#[derive(Clone, Copy, Debug)]
pub enum Gate {
    Open,
    /// This state is at its limit.
    Full(ClientState),
    /// Its reserve is used up too.
    Exhausted(ClientState),
}

impl GrowthGate for Gate {
    fn admit(&self, state: ClientState, growth: Growth, bytes: usize) -> Result<(), String> {
        let is_rejected = match *self {
            Self::Open => false,
            Self::Full(full) => full == state && growth == Growth::New,
            Self::Exhausted(full) => full == state,
        };
        if is_rejected && bytes > 0 { Err("no memory".to_owned()) } else { Ok(()) }
    }
}
