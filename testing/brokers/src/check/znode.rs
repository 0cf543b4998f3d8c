//! Invariants of the znode to which the ZooKeeper clients append.

use std::collections::BTreeSet;

use super::violation::InvariantViolation;
use crate::history::ZnodeOperation;

/// Checks that one compare-and-set wins each version, and that every operation reflects those that
/// completed before it began. Each client ends with a read, so this covers every write.
///
/// # Errors
/// Returns the first violation.
pub fn znode_is_linearizable(operations: &[ZnodeOperation]) -> Result<(), InvariantViolation> {
    let mut replaced = BTreeSet::new();
    for operation in operations {
        let ZnodeOperation { version, zxid, .. } = *operation;
        let require = |holds: bool, what: &str| match holds {
            true => Ok(()),
            false => Err(InvariantViolation(format!("{what}: version {version} at {zxid:x}"))),
        };
        if let Some(expected) = operation.expected_version {
            require(replaced.insert(expected), "a compare-and-set wins twice")?;
            require(version == expected + 1, "a compare-and-set replaces another version")?;
        }
        let step = i32::from(operation.expected_version.is_some());
        for earlier in operations.iter().take(operation.preceding_count) {
            require(version >= earlier.version + step, "the znode's version goes back")?;
            require(zxid >= earlier.zxid + i64::from(step), "the zxid goes back")?;
            require(operation.data.starts_with(&earlier.data), "a znode write is lost")?;
        }
    }
    Ok(())
}
