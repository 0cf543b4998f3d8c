//! A restart together with a second fault loses no record that a replica has, and hides no loss.

mod enumeration;
mod marks;
#[cfg(feature = "long")]
mod planted_bugs;
mod state_files;
mod stopped_log;
