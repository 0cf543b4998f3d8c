//! An ordered map and an ordered set with the interface of the standard B-trees.
//!
//! A collection is compiled anew for each type of key and value, and the product has hundreds of
//! them. These generate a fraction of a B-tree's code (docs/decisions/0028).

mod entry;
mod iter;
mod map;
#[cfg(feature = "serde")]
mod serialization;
mod set;
#[cfg(test)]
mod tests;

pub use entry::Entry;
pub use iter::{IntoIter, Iter, IterMut, Keys, Range, Values};
pub use map::OrdMap;
pub use set::OrdSet;
