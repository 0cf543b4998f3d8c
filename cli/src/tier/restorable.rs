//! The line that says how recent a restore would be.

use milena_protocol::ids::Timestamp;
use milena_reports::format::timestamp;

pub fn describe_restorable(as_of_ms: Option<i64>) -> String {
    match as_of_ms.and_then(|ms| timestamp::write(Timestamp(ms))) {
        Some(time) => format!("restorable as of {time}"),
        None => "not known to be completely restorable as of any time".to_owned(),
    }
}
