//! Models transactions of version 2 (KIP-890): one transactional id, its coordinator, two
//! partitions, a producer, and a second one that replaces it.

mod coordinator;
mod design;
mod model;
mod partition;

pub use design::{TransactionDesign, TransactionMessage};
pub use model::{TransactionAction, TransactionModel, TransactionScope, TransactionState};
