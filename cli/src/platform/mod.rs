//! What differs between operating systems about starting, watching and measuring processes.

mod linux;
mod registers;

pub use linux::*;
pub use registers::Registers;
