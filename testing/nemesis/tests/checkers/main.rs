//! The checkers accept correct histories and find planted anomalies.

mod growth;
mod histories;
mod queues;
mod schemas;
mod znodes;
