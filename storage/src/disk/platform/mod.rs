//! The calls on files that differ between operating systems.

mod linux;

pub(crate) use linux::*;
