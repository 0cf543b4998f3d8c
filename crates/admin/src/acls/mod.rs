//! Access control: the ACLs for a role or a list of operations, and the reason for a decision.

mod explain;
mod grant;
mod mistakes;
mod syntax;
mod validate;

pub use explain::{AccessRules, Explanation, Reason};
pub use grant::{Grant, check_operations, operations_of};
pub use mistakes::{check_denials, find_mistake};
pub use syntax::{parse_host, parse_principal};
pub use validate::validate;
