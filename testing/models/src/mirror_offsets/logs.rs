//! The output partition, and what readers and producers find in a part of it.

/// A batch of the application's producer. A producer of the destination has the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum OutputBatch {
    /// The result for the next input record. It opens a transaction.
    Data,
    Commit,
    Abort,
    /// The marker that clears the producer's state.
    Clear,
}

/// The number of input records whose results are committed.
pub fn results(log: &[OutputBatch]) -> usize {
    log.windows(2).filter(|pair| *pair == [OutputBatch::Data, OutputBatch::Commit]).count()
}

pub fn has_open_transaction(log: &[OutputBatch]) -> bool {
    log.last() == Some(&OutputBatch::Data)
}

pub fn has_producer_state(log: &[OutputBatch]) -> bool {
    log.last().is_some_and(|last| *last != OutputBatch::Clear)
}

pub fn stable_offset(log: &[OutputBatch]) -> usize {
    log.len() - usize::from(has_open_transaction(log))
}
