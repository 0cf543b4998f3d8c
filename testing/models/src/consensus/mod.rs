//! Models Ben-Or's randomised consensus, with a local coin per voter or a common coin.
//! `docs/decisions/0007` compares it with a leader-based quorum.

mod model;
mod rounds;

pub use model::{
    CoinKind, ConsensusAction, ConsensusDesign, ConsensusModel, ConsensusScope, ConsensusState,
    MessageTally,
};
pub use rounds::{MessageScheduler, RoundStatistics, mean_rounds};
