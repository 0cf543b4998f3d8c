//! What differs between operating systems about a process, its machine and its sockets.

mod linux;

pub use linux::*;
