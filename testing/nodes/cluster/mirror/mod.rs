//! Links between real clusters, on good and on bad days.

mod access;
mod bad_responses;
mod copying;
mod coverage;
mod damage;
mod dead_letters;
mod disk_space;
mod failover;
mod fixture;
mod link;
mod lost_markers;
mod offsets;
mod other_sources;
mod over_http;
mod permissions;
mod producer_memory;
mod proxy;
mod queues;
mod reversal;
mod reversed_groups;
mod source_changes;
mod tiered;
