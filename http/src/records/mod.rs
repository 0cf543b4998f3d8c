//! Records: produced one at a time, as a stream or as a batch; read as pages or live.

pub mod batch;
mod batch_reader;
pub mod decoding;
pub mod page;
pub mod stream;
pub mod watch;

pub mod new_record;
pub mod produce;
pub mod read;
pub mod record_view;
pub mod search;

mod json_splitter;
mod partitioner;
