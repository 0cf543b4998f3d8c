//! Tests of the transaction coordinator as a state machine with a log in memory.

mod describe;
mod ending;
mod fates;
mod markers;
mod memory;
mod node;
mod partitions;
mod producers;
mod records;
mod timers;
mod waiting;
