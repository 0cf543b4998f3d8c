//! The integers, decimals and times that Avro and Protobuf records have in common.

pub mod calendar;
pub mod decimal;
pub mod output;
