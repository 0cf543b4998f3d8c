//! Client metrics in OpenTelemetry's Protobuf encoding (`MetricsData`), as sent in PushTelemetry
//! (KIP-714).

mod fields;
mod points;
mod resource;

pub use fields::{Field, FieldValue, Fields, OtlpError};
pub use points::{Attributes, MetricPoint, PointKind, read_points};
pub use resource::with_attributes;
