//! Known pitfalls of a pull-based quorum, with one test for each. One machine runs, and the
//! messages of the others are written by hand.

mod copies;
mod elections;
mod fixture;
mod leadership;
mod replication;
mod voters;
