//! The records of the workloads that use the client library's producer.

use milena::bench_parts::{MIN_PERIOD_BYTES, Payloads};
use milena_client::producer::NewRecord;
use milena_protocol::ids::PartitionIndex;

/// Records for the first partition of a topic. Taking one neither allocates nor copies.
pub struct RecordSource {
    template: NewRecord,
    payloads: Payloads,
}

impl RecordSource {
    pub fn new(topic: &str, value_bytes: usize) -> Self {
        let template = NewRecord::new(topic).partition(PartitionIndex(0));
        Self { template, payloads: Payloads::new(value_bytes, MIN_PERIOD_BYTES) }
    }

    pub fn next_record(&mut self) -> NewRecord {
        self.template.clone().value(self.payloads.next_value())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_have_different_values_of_one_size() {
        let mut records = RecordSource::new("t", 100);
        let [first, second] = [(); 2].map(|()| records.next_record().value.unwrap());
        assert_eq!((first.len(), second.len()), (100, 100));
        assert_ne!(first, second);
    }
}
