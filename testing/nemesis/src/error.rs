//! The error that ends a run without a verdict.

pub type RunError = Box<dyn std::error::Error + Send + Sync>;
pub type RunResult<T = ()> = Result<T, RunError>;
