//! The identities of nodes in a secure cluster: join tokens, removal, CA rotation and migration.

mod bucket_restore;
mod ca_rotation;
mod identity_migration;
mod join_tokens;
mod lost_files;
mod node_removal;
mod permissions;
