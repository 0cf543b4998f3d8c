//! Topics, ACLs and quotas as code: `milena apply` and `milena export`.
//!
//! [`mod@file`] parses a manifest, [`state`] reads the cluster, [`plan`] compares the two, and
//! [`change`] carries out one difference.

pub mod apply;
mod change;
pub mod export;
mod file;
mod plan;
mod state;
