//! The registers of a stopped thread.

/// The registers needed to unwind a stack.
#[derive(Clone, Copy, Debug)]
pub struct Registers {
    /// The instruction pointer.
    pub instruction: u64,
    /// The stack pointer.
    pub stack: u64,
    /// The frame pointer, if it is known.
    pub frame: Option<u64>,
    /// The return address on aarch64; 0 on other architectures.
    #[cfg_attr(
        not(target_arch = "aarch64"),
        expect(dead_code, reason = "it has no such register")
    )]
    pub link: u64,
}
