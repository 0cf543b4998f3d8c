//! The checkers accept correct histories and find planted anomalies.

mod histories;
mod queues;
