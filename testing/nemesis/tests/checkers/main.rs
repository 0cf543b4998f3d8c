//! The checkers accept correct histories and find planted anomalies.

mod copies;
mod floods;
mod growth;
mod histories;
mod numbers;
mod outages;
mod queues;
mod schemas;
mod writes;
mod znodes;
