//! The cluster's own state in the bucket: saves the metadata, the group offsets and the ZooKeeper
//! tree, deletes the objects of deleted topics, flushes everything on request, and starts a
//! restored cluster.

mod checkpoint;
mod copied_node;
mod flush;
mod held_starts;
mod jobs;
mod letter_notes;
mod metadata;
mod offsets;
mod outputs;
pub mod removals;
mod restore;
mod restore_notes;
mod restore_plan;
pub mod restore_topic;
mod switch_off;
mod topic_copier;
mod undo_reports;
mod uploads;
mod versions;
mod zookeeper;

pub use flush::{flush_before_stopping, flush_everywhere, flush_report};
pub use jobs::spawn_jobs;
pub use offsets::save_own_offsets;
pub use restore::finish_restore;
pub use restore_notes::{is_send_back_blocked, restore_letter_notes};
pub use undo_reports::{hide_in_preview, restore_preview, undo_report};
pub use uploads::UploadStep;
