//! The arenas of glibc's allocator. This is here because it needs unsafe code.
//!
//! By default, glibc creates up to eight arenas per core, and a thread allocates from only one of
//! them. As background threads come and go, each arena grows to the largest demand of any of them,
//! and keeps that memory. With one arena per core, threads that run at once still rarely share one.

/// Limits the allocator to one arena per core and to `max_arenas`, unless the environment sets a
/// limit. It has no effect with another C library, and must be called before any thread starts.
pub fn limit_allocator_arenas(max_arenas: usize) {
    #[cfg(not(target_env = "gnu"))]
    let _ = max_arenas;
    #[cfg(target_env = "gnu")]
    {
        use std::{env, thread};

        let tunables = env::var("GLIBC_TUNABLES").unwrap_or_default();
        if env::var_os("MALLOC_ARENA_MAX").is_some() || tunables.contains("malloc.arena_max") {
            return;
        }
        let Ok(cores) = thread::available_parallelism() else { return };
        let arenas = cores.get().min(max_arenas).try_into().unwrap_or(libc::c_int::MAX);
        // SAFETY: `mallopt` takes no pointers, and changes the limit under the allocator's lock.
        unsafe { libc::mallopt(libc::M_ARENA_MAX, arenas) };
    }
}
