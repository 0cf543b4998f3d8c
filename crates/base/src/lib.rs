//! Building blocks that know nothing about Kafka. This crate has no dependencies and no I/O.

#![forbid(unsafe_code)]

pub mod backoff;
pub mod collect;
pub mod entropy;
pub mod sort;
pub mod sorted_map;
