//! Errors that name a file.

use std::io;
use std::path::Path;

use milena_programs::check::TaskError;

/// Turns an error into `cannot ACTION PATH: ERROR`.
pub fn cannot(action: &str, path: &Path) -> impl FnOnce(io::Error) -> TaskError + use<> {
    TaskError::context(format!("cannot {action} {}", path.display()))
}
