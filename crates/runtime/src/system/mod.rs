//! Operating system services: clocks, random ids, threads, file descriptors, the disk, signals, and
//! the service manager.

pub mod blocking;
pub mod blocking_calls;
pub mod clock;
pub mod deferred_wakes;
pub mod descriptors;
pub mod disk_gate;
pub mod entropy;
pub mod environment;
pub mod erased;
pub mod local_hosts;
pub mod log_output;
pub mod log_suppressor;
mod long_polls;
pub mod named_task;
pub mod platform;
pub mod private_file;
pub mod proc_files;
pub mod retries;
pub mod service_manager;
pub mod simulated_waits;
pub mod status_reads;
pub mod stop_signal;
mod stranded_tasks;
pub mod striped;
pub mod task_timer;
pub mod tasks;
pub mod thread_work;
pub mod threads;
pub mod trusted_clock;
pub mod watched_disk;
pub mod watched_lock;
pub mod workers;
pub mod yielding_lock;
