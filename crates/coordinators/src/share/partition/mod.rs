//! A share partition on the leader of its topic partition: which records are delivered to which
//! member, and which are finished.

mod acknowledge;
mod acknowledgement;
mod acquire;
mod dead_letters;
mod delay;
mod input;
mod letter_queue;
mod letters;
mod machine;
mod offset_spans;
mod progress;
mod ranges;
mod retries;
mod rules;
mod settings;
#[cfg(test)]
mod tests;
mod write;

pub use acknowledgement::{AcknowledgeType, Acknowledgement, acknowledgements};
pub use delay::AppendTimes;
pub use input::{
    AcknowledgeId, AcquireMode, AcquireRequest, AcquiredRange, Acquisition, LogBatch, ReadRange,
    ShareInput, ShareOutput,
};
pub use letters::{DeadLetterCause, DeadLetters};
pub use machine::{SharePartition, SharePartitionStart};
pub use rules::{KafkaShareRules, ShareRules};
pub use settings::ShareSettings;
