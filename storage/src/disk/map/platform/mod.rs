//! The calls on maps, and the unsafe calls on files, that differ between operating systems.

mod linux;

pub(crate) use linux::*;
