//! Scheduled delivery: the record header that names the earliest time at which a share group
//! receives a record. If a record repeats the header, the last one counts.

/// The name of the header. Its value is the time in milliseconds since 1970, as decimal text.
pub const DELIVER_AT_HEADER: &str = "milena.deliver.at";
/// The topic setting that enables the header, and limits how far ahead its time may be.
pub const SCHEDULE_MAX_CONFIG: &str = "milena.schedule.max.ms";

/// The number of digits of the latest time.
pub(super) const MAX_DIGITS: usize = 19;

/// Parses the header's value into milliseconds since 1970. Returns `None` unless it consists of
/// decimal digits only and fits into 63 bits.
pub fn parse_delivery_time(text: &[u8]) -> Option<i64> {
    if text.len() > MAX_DIGITS || !text.iter().all(u8::is_ascii_digit) {
        return None;
    }
    str::from_utf8(text).ok()?.parse().ok()
}
