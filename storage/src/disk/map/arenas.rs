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

/// Returns the allocator's free pages to the kernel. By itself, glibc only returns those at the end
/// of an arena. It has no effect with another C library. Blocks, and locks one arena at a time.
pub fn trim_allocator_arenas() {
    #[cfg(target_env = "gnu")]
    // SAFETY: `malloc_trim` takes no pointers, and discards only free memory, under the locks.
    unsafe {
        libc::malloc_trim(0);
    }
}

#[cfg(target_env = "gnu")]
#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::os::unix::fs::FileExt;

    use super::*;

    fn is_resident(pagemap: &File, address: usize) -> bool {
        // SAFETY: `sysconf` takes no pointers.
        let page_bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as usize;
        let (page, mut entry) = (address / page_bytes, [0; 8]);
        pagemap.read_exact_at(&mut entry, page as u64 * 8).unwrap();
        u64::from_ne_bytes(entry) >> 63 == 1
    }

    #[test]
    fn free_pages_between_allocations_are_returned() {
        let pagemap = File::open("/proc/self/pagemap").unwrap();
        let (mut kept, mut freed) = (Vec::new(), Vec::new());
        for _ in 0..32 {
            freed.push(Vec::from_iter((0..16).map(|_| vec![1_u8; 32 << 10])));
            kept.push(vec![1_u8; 32 << 10]);
        }
        let addresses = Vec::from_iter(freed.iter().map(|run| run[8].as_ptr().addr()));
        drop(freed);
        trim_allocator_arenas();
        let resident = addresses.iter().filter(|it| is_resident(&pagemap, **it)).count();
        assert!(resident < kept.len() / 2, "{resident} of {} gaps are resident", kept.len());
    }
}
