//! Access control: the ACLs for a role or a list of operations, and the reason for a decision.

mod explain;
mod grant;

pub use explain::{AccessRules, Explanation, Reason};
pub use grant::{Grant, check_operations, operations_of, parse_host, parse_principal};
