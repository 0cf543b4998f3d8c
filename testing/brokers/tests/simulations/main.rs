//! Simulations of whole brokers.

mod brokers;
mod bucket;
mod mirror;
mod steps;
mod sync_order;
