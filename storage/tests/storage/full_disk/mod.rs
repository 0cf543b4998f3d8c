//! Tests of disks that fill up.

mod failed_writes;
mod space;
