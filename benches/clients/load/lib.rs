//! The arguments, settings and checks that the programs share.
//!
//! Each program writes or reads partition 0 of a topic, and prints its records per second. The
//! clock starts when the first record is acknowledged or received, so it excludes connecting.

use std::time::{Duration, Instant};

/// How long a batch waits for more records.
pub const LINGER: Duration = Duration::from_millis(5);
/// The producer's memory for unacknowledged records.
pub const BUFFER_BYTES: usize = 32 << 20;
/// The number of produce requests in flight.
pub const MAX_IN_FLIGHT: usize = 5;
/// The size of a fetch response.
pub const FETCH_BYTES: i32 = 1 << 20;

pub type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The work of one run.
pub struct Load {
    pub is_producer: bool,
    pub bootstrap: String,
    pub topic: String,
    pub records: usize,
    /// The value of every record. Nothing is compressed, so its content does not matter.
    pub value: Vec<u8>,
    pub batch_bytes: usize,
}

impl Load {
    pub fn from_arguments() -> Result<Self> {
        const USAGE: &str =
            "usage: produce|consume HOST:PORT TOPIC RECORDS VALUE_BYTES BATCH_BYTES";
        let arguments: Vec<String> = std::env::args().skip(1).collect();
        let [mode, bootstrap, topic, records, value_bytes, batch_bytes] =
            <[String; 6]>::try_from(arguments).map_err(|_| USAGE)?;
        let is_producer = match mode.as_str() {
            "produce" => true,
            "consume" => false,
            _ => return Err(USAGE.into()),
        };
        let (records, batch_bytes) = (records.parse()?, batch_bytes.parse()?);
        let value = vec![b'x'; value_bytes.parse()?];
        Ok(Self { is_producer, bootstrap, topic, records, value, batch_bytes })
    }

    /// Prints the rate since the first record, if exactly the expected records were acknowledged.
    pub fn report(&self, started_at: Instant, records: usize) -> Result {
        if records != self.records {
            return Err(format!("{records} records instead of {}", self.records).into());
        }
        println!("{:.0}", (records - 1) as f64 / started_at.elapsed().as_secs_f64());
        Ok(())
    }
}

/// The records that a consumer has received.
#[derive(Default)]
pub struct Tally {
    started_at: Option<Instant>,
    records: usize,
    bytes: usize,
}

impl Tally {
    pub fn is_complete(&self, load: &Load) -> bool {
        self.records == load.records
    }

    /// Counts a record, which must have the next offset.
    pub fn add(&mut self, offset: i64, value: Option<&[u8]>) -> Result {
        if offset != self.records as i64 {
            return Err(format!("offset {offset} instead of {}", self.records).into());
        }
        self.started_at.get_or_insert_with(Instant::now);
        self.records += 1;
        self.bytes += value.map_or(0, <[u8]>::len);
        Ok(())
    }

    /// As [`Load::report`], and checks the bytes.
    pub fn report(&self, load: &Load) -> Result {
        let expected = load.records * load.value.len();
        if self.bytes != expected {
            return Err(format!("{} bytes instead of {expected}", self.bytes).into());
        }
        load.report(self.started_at.ok_or("no records")?, self.records)
    }
}
