//! The share coordinator: keeps the state of share partitions in `__share_group_state`.

mod dropped_jobs;
mod machine;
pub mod record;
mod request;
mod stored_state;
mod wire;
mod wire_batches;

pub use machine::{ShareCoordinator, ShareCoordinatorEffect, ShareCoordinatorSettings, TOPIC};
pub use request::{ShareStateOperation, ShareStateRequest, ShareStateStart};
pub(crate) use stored_state::NEW_STATE_BYTES;
pub use wire::ShareStateApi;
