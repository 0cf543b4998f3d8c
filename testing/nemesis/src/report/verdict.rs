//! What one checker has found.

use serde::Serialize;

#[derive(Clone, Debug, Default, Serialize)]
pub struct Verdict {
    /// What was checked, with its counts.
    pub summary: String,
    pub violations: Vec<String>,
}
