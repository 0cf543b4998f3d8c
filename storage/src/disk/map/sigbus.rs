//! The SIGBUS handler: a fault on one of our mappings marks it instead of terminating the process.
//!
//! The faulting instruction is repeated when the handler returns, so the handler replaces the
//! pages around the address by anonymous memory. The mark is set before that: a thread that has
//! read zeros, or written to no file, always finds it.
//!
//! The handler uses only atomics and plain system calls. Other faults go to the handler that was
//! installed before, since the broker may be a library in another program.

use std::ffi::{c_int, c_void};
use std::sync::{Once, OnceLock};
use std::{io, mem, ptr};

use super::platform::{PAGE_FAULT_CODES, errno_location};
use super::{registry, views};

/// Bytes that are replaced at once; a multiple of every page size. Single pages could exceed
/// `vm.max_map_count`, and a whole segment the commit limit.
const WINDOW_BYTES: usize = 2 << 20;
/// The maximum time to wait for sends in progress, in milliseconds.
const MAX_SEND_WAIT_MS: u32 = 60_000;

type Handler = extern "C" fn(c_int);
type HandlerWithInfo = extern "C" fn(c_int, *mut libc::siginfo_t, *mut c_void);

static PREVIOUS: OnceLock<libc::sigaction> = OnceLock::new();

/// Installs the handler, once per process. If a sandbox denies that, a fault terminates the
/// process.
pub(super) fn install() {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        if let Ok(previous) = replace_action(None) {
            PREVIOUS.get_or_init(|| previous);
            let _ = replace_action(Some(&own_action()));
        }
    });
}

fn default_action() -> libc::sigaction {
    // SAFETY: all zeros are a valid `sigaction`: `SIG_DFL`, no flags and an empty mask.
    unsafe { mem::zeroed() }
}

fn own_action() -> libc::sigaction {
    let mut action = default_action();
    action.sa_sigaction = handle as HandlerWithInfo as usize;
    // Runtimes such as Go's require `SA_ONSTACK` of all handlers in their process.
    action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK | libc::SA_RESTART;
    action
}

/// Returns the action for SIGBUS, and sets a new one if one is given.
fn replace_action(new: Option<&libc::sigaction>) -> io::Result<libc::sigaction> {
    let mut old = default_action();
    let new = new.map_or(ptr::null(), ptr::from_ref);
    // SAFETY: `new` is null or points to a valid action, and `old` is writable.
    let status = unsafe { libc::sigaction(libc::SIGBUS, new, &raw mut old) };
    if status == 0 { Ok(old) } else { Err(io::Error::last_os_error()) }
}

extern "C" fn handle(signal: c_int, info: *mut libc::siginfo_t, context: *mut c_void) {
    // SAFETY: the location of `errno` is valid for as long as this thread lives. With
    // `SA_SIGINFO` the kernel passes a valid `info`, whose address is used only for faults.
    let (errno, code, address) =
        unsafe { (*errno_location(), (*info).si_code, (*info).si_addr().addr()) };
    let is_fault = PAGE_FAULT_CODES.contains(&code);
    if !(is_fault && contain_fault(address)) {
        call_previous(signal, info, context, is_fault || code == libc::BUS_ADRALN);
    }
    // SAFETY: as above.
    unsafe { *errno_location() = errno };
}

/// Returns false if the address is not in one of our mappings, or its pages cannot be replaced.
fn contain_fault(address: usize) -> bool {
    let Some(mapping) = registry::find(address) else { return false };
    let position = address - mapping.start;
    mapping.mark_faulted(position);
    let mut waited_ms = 0;
    views::wait_for_sends(|| {
        // SAFETY: without descriptors, `poll` only sleeps.
        unsafe { libc::poll(ptr::null_mut(), 0, 1) };
        waited_ms += 1;
        waited_ms < MAX_SEND_WAIT_MS
    });
    let window = position - position % WINDOW_BYTES;
    let start = ptr::without_provenance_mut(mapping.start + window);
    let len = WINDOW_BYTES.min(mapping.len - window);
    let protection = libc::PROT_READ | libc::PROT_WRITE;
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_FIXED | libc::MAP_NORESERVE;
    // SAFETY: the range is page-aligned and within one of our mappings, which the faulting thread
    // keeps alive and whose owner unmaps the whole range. The addresses stay accessible.
    unsafe { libc::mmap(start, len, protection, flags, -1, 0) != libc::MAP_FAILED }
}

/// Calls the previous handler. `repeats` is whether the signal is raised again when the handler
/// returns.
fn call_previous(signal: c_int, info: *mut libc::siginfo_t, context: *mut c_void, repeats: bool) {
    let previous = PREVIOUS.get().copied().unwrap_or_else(default_action);
    match previous.sa_sigaction {
        libc::SIG_IGN if !repeats => {}
        libc::SIG_DFL | libc::SIG_IGN => {
            let _ = replace_action(Some(&default_action()));
            if !repeats {
                // SAFETY: no preconditions. The signal is delivered when the handler returns.
                unsafe { libc::raise(signal) };
            }
        }
        handler => {
            // SAFETY: the value was registered as a handler with the signature that its flags say.
            unsafe {
                if previous.sa_flags & libc::SA_SIGINFO == 0 {
                    mem::transmute::<usize, Handler>(handler)(signal);
                } else {
                    mem::transmute::<usize, HandlerWithInfo>(handler)(signal, info, context);
                }
            }
            // The handler of Rust's runtime restores the default action and expects a repetition.
            let is_reset = replace_action(None).is_ok_and(|now| now.sa_sigaction == libc::SIG_DFL);
            if is_reset && !repeats {
                let _ = replace_action(Some(&own_action()));
            }
        }
    }
}
