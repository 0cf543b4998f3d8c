//! The pages about access: ACLs, users, quotas, and the explanation of a denial.

pub mod acl_entry;
pub mod acls;
pub mod explain;
pub mod grant;
mod header;
pub mod quotas;
pub mod users;
