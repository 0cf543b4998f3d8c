//! Stack traces of the threads of another process.
//!
//! Each thread is paused while its registers and stack are copied, which takes less than 0.1 ms.
//! Everything else is derived from the copy.

mod capture;
mod program;

use std::collections::{BTreeMap, BTreeSet};

use milena_runtime::system::threads::ThreadState;

pub use self::capture::NoStacks;
use self::program::Program;

/// The maximum number of frames shown per stack.
const MAX_FRAMES: usize = 48;
/// Thread entry functions. They and their callers carry no useful information.
const THREAD_STARTS: [&str; 2] = ["__rust_begin_short_backtrace", "lang_start_internal"];

/// Threads that have the same stack trace.
#[derive(Debug, PartialEq, Eq)]
pub struct CommonStack {
    /// The ids of the threads.
    pub threads: Vec<u32>,
    /// The function names, innermost first. Empty if the stack could not be read.
    pub functions: Vec<String>,
}

/// Captures the stack traces of a process, grouping threads whose traces are identical.
///
/// # Errors
/// [`NoStacks`] if the kernel does not permit tracing the process.
pub fn stacks_of(process: u32, threads: &[ThreadState]) -> Result<Vec<CommonStack>, NoStacks> {
    let program = Program::read(process);
    let snapshots = capture::capture(process, threads)?;
    let frames: Vec<(u32, Vec<u64>)> =
        snapshots.iter().map(|it| (it.thread, program.unwind(it, MAX_FRAMES))).collect();
    let places: BTreeSet<u64> = frames.iter().flat_map(|(_, places)| places).copied().collect();
    let names = program.names(&places);
    let mut common: BTreeMap<Vec<String>, Vec<u32>> = BTreeMap::new();
    for (thread, places) in frames {
        common.entry(functions(&places, &names)).or_default().push(thread);
    }
    let mut common: Vec<CommonStack> =
        common.into_iter().map(|(functions, threads)| CommonStack { threads, functions }).collect();
    common.sort_by_key(|it| it.threads.first().copied());
    Ok(common)
}

fn functions(places: &[u64], names: &BTreeMap<u64, String>) -> Vec<String> {
    let named = places.iter().map(|place| match names.get(place) {
        Some(name) => name.clone(),
        None => "?".to_owned(),
    });
    let starts = |name: &String| !THREAD_STARTS.iter().any(|start| name.contains(start));
    let mut functions: Vec<String> = named.take_while(starts).collect();
    functions.dedup();
    functions
}

#[cfg(test)]
mod tests {
    use std::process::{Child, Command, Stdio};

    use milena_runtime::system::threads::threads_of;

    use super::*;

    /// A child process that is killed when the test ends.
    struct Sleeper(Child);

    impl Drop for Sleeper {
        fn drop(&mut self) {
            let _ = self.0.kill();
            let _ = self.0.wait();
        }
    }

    /// The stack trace shows where a thread is blocked, and the process keeps running afterwards.
    #[test]
    fn the_place_of_another_process_is_found_and_it_goes_on() {
        // `cat` blocks on its input, which stays open and empty.
        let child = Command::new("cat").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = Sleeper(child.unwrap());
        let process = child.0.id();
        let reads = || threads_of(Some(process)).iter().any(|thread| thread.state == 'S');
        while !reads() {
            std::thread::yield_now();
        }
        let stacks = match stacks_of(process, &threads_of(Some(process))) {
            Ok(stacks) => stacks,
            // If the tests run without ptrace permission, the error must say so.
            Err(refused) => return assert!(refused.to_string().contains("ptrace"), "{refused}"),
        };
        let [only] = stacks.as_slice() else { panic!("{stacks:?}") };
        assert_eq!(only.threads, [process]);
        assert!(only.functions.iter().any(|name| name.contains("read")), "{only:?}");
        drop(child.0.stdin.take());
        assert!(child.0.wait().unwrap().success());
    }
}
