//! The files that every schema may import without a reference; see `proto/README.md`.

use std::sync::{Arc, OnceLock};

use super::syntax::{self, Budget, tree::File};

macro_rules! files {
    ($($path:literal,)+) => {
        &[$(($path, include_str!(concat!("../../proto/", $path))),)+]
    };
}

/// The import path and the text of each file.
pub const FILES: &[(&str, &str)] = files![
    "confluent/meta.proto",
    "confluent/type/decimal.proto",
    "confluent/type/variant.proto",
    "google/protobuf/any.proto",
    "google/protobuf/api.proto",
    "google/protobuf/descriptor.proto",
    "google/protobuf/duration.proto",
    "google/protobuf/empty.proto",
    "google/protobuf/field_mask.proto",
    "google/protobuf/source_context.proto",
    "google/protobuf/struct.proto",
    "google/protobuf/timestamp.proto",
    "google/protobuf/type.proto",
    "google/protobuf/wrappers.proto",
    "google/type/calendar_period.proto",
    "google/type/color.proto",
    "google/type/date.proto",
    "google/type/datetime.proto",
    "google/type/dayofweek.proto",
    "google/type/decimal.proto",
    "google/type/expr.proto",
    "google/type/fraction.proto",
    "google/type/interval.proto",
    "google/type/latlng.proto",
    "google/type/localized_text.proto",
    "google/type/money.proto",
    "google/type/month.proto",
    "google/type/phone_number.proto",
    "google/type/postal_address.proto",
    "google/type/quaternion.proto",
    "google/type/timeofday.proto",
];

/// The file that declares `google.protobuf.Any`.
pub const ANY: &str = "google/protobuf/any.proto";

/// The files whose messages an `Any` may hold although the schema does not import them.
pub const KNOWN_TO_ANY: [&str; 6] = [
    "google/protobuf/duration.proto",
    "google/protobuf/empty.proto",
    "google/protobuf/field_mask.proto",
    "google/protobuf/struct.proto",
    "google/protobuf/timestamp.proto",
    "google/protobuf/wrappers.proto",
];

/// The files that declare the standard options and those of Confluent.
pub const OPTION_FILES: [&str; 2] = ["google/protobuf/descriptor.proto", "confluent/meta.proto"];

/// Returns the path and the declarations of the file that an import names. Each is parsed once.
pub fn find(path: &str) -> Option<(&'static str, Arc<File>)> {
    static PARSED: [OnceLock<Arc<File>>; FILES.len()] = [const { OnceLock::new() }; FILES.len()];
    // Confluent's Python client used this path at first.
    let is_former = path == "confluent/types/decimal.proto";
    let path = if is_former { "confluent/type/decimal.proto" } else { path };
    let index = FILES.iter().position(|(known, _)| *known == path)?;
    let (path, text) = FILES[index];
    let parse = || syntax::parse(text, &mut Budget::default()).expect("built-in files are valid");
    Some((path, Arc::clone(PARSED[index].get_or_init(|| Arc::new(parse())))))
}
