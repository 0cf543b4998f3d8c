//! Tests of the transaction coordinator as a state machine with a log in memory.

mod ending;
mod markers;
mod node;
mod partitions;
mod producers;
mod records;
mod shown;
mod timers;
mod waiting;
