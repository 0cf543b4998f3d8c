//! The checkers accept correct histories and find planted anomalies.

mod growth;
mod copies;
mod histories;
mod numbers;
mod outages;
mod queues;
mod schemas;
mod znodes;
