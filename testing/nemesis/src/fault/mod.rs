//! The faults: their kinds, their schedules, and how they are injected.

pub mod cuts;
pub mod damage;
pub mod disk;
pub mod freeze;
pub mod injector;
pub mod kills;
pub mod kind;
pub mod schedule;
pub mod sync;
pub mod wiring;
