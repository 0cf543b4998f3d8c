//! Copies the partitions of a link that this broker leads.
//!
//! The link's router reads the source's metadata, and hands each partition to a lane: a task with
//! one connection to the partition's leader there. After any error the lane gives the partition
//! back, so the topic id and the last batch are compared again before more is appended.

mod copy;
mod freshness;
mod lane;
mod link;
mod response;
mod router;
mod session;

pub(super) use link::LinkFetcher;
pub(super) use router::run;
