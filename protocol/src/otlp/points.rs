//! Reads the data points of a metrics message.
//!
//! | message | fields that are read |
//! | --- | --- |
//! | MetricsData | 1 ResourceMetrics |
//! | ResourceMetrics | 1 Resource, 2 ScopeMetrics |
//! | Resource | 1 KeyValue |
//! | ScopeMetrics | 2 Metric |
//! | Metric | 1 name, 5 Gauge, 7 Sum |
//! | Gauge, Sum | 1 NumberDataPoint; for a sum, 2 temporality: delta (1) or cumulative |
//! | NumberDataPoint | 4 double, 6 integer, 7 KeyValue |
//! | KeyValue | 1 key, 2 AnyValue |
//! | AnyValue | 1 string, 2 bool, 3 integer, 4 double |
//!
//! Histograms and summaries are skipped; no Kafka client sends them.

use std::borrow::Cow;

use super::fields::{FieldValue, Fields, OtlpError, parts, text};

/// How to interpret the value of a data point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PointKind {
    /// An instantaneous value.
    Gauge,
    /// The increase since the previous message.
    Delta,
    /// The cumulative total since the client started.
    Total,
}

/// One data point of a metric.
#[derive(Clone, Copy, Debug)]
pub struct MetricPoint<'a> {
    pub name: &'a str,
    /// How to interpret the value.
    pub kind: PointKind,
    /// The reported value.
    pub value: f64,
    /// The attributes of this data point, such as the broker it refers to.
    pub attributes: Attributes<'a>,
    /// The attributes of the client, such as its group.
    pub resource: Attributes<'a>,
}

/// A list of key-value attributes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Attributes<'a> {
    message: &'a [u8],
    /// The Protobuf field number of the attributes.
    field: u64,
}

impl<'a> Attributes<'a> {
    /// Iterates over the keys and values, skipping malformed and non-scalar attributes.
    pub fn iter(self) -> impl Iterator<Item = (&'a str, Cow<'a, str>)> {
        parts(self.message, self.field).filter_map(|part| attribute(part.ok()?))
    }
}

fn attribute(pair: &[u8]) -> Option<(&str, Cow<'_, str>)> {
    let value = parts(pair, 2).last()?.ok()?;
    let value = Fields(value).last()?.ok()?;
    let value = match (value.number, value.value) {
        (1, FieldValue::Bytes(text)) => Cow::Borrowed(std::str::from_utf8(text).ok()?),
        (2, FieldValue::Varint(is_true)) => {
            Cow::Borrowed(["false", "true"][usize::from(is_true != 0)])
        }
        (3, FieldValue::Varint(number)) => Cow::Owned(number.cast_signed().to_string()),
        (4, FieldValue::Fixed64(bits)) => Cow::Owned(f64::from_bits(bits).to_string()),
        _ => return None,
    };
    Some((text(pair, 1).ok()?, value))
}

/// Calls `visit` with every data point, in order.
///
/// # Errors
/// Fails if the message is malformed. Data points before the error have already been visited.
pub fn read_points<'a>(
    data: &'a [u8],
    mut visit: impl FnMut(MetricPoint<'a>),
) -> Result<(), OtlpError> {
    for of_resource in parts(data, 1) {
        let of_resource = of_resource?;
        let resource = parts(of_resource, 1).last().transpose()?.unwrap_or_default();
        let resource = Attributes { message: resource, field: 1 };
        for scope in parts(of_resource, 2) {
            for metric in parts(scope?, 2) {
                read_metric(metric?, resource, &mut visit)?;
            }
        }
    }
    Ok(())
}

fn read_metric<'a>(
    metric: &'a [u8],
    resource: Attributes<'a>,
    visit: &mut impl FnMut(MetricPoint<'a>),
) -> Result<(), OtlpError> {
    const GAUGE: u64 = 5;
    const SUM: u64 = 7;
    let name = text(metric, 1)?;
    for field in Fields(metric) {
        let field = field?;
        let (GAUGE | SUM, FieldValue::Bytes(data)) = (field.number, field.value) else { continue };
        let kind = if field.number == GAUGE { PointKind::Gauge } else { kind_of_sum(data)? };
        for point in parts(data, 1) {
            let point = point?;
            if let Some(value) = value(point)? {
                let attributes = Attributes { message: point, field: 7 };
                visit(MetricPoint { name, kind, value, attributes, resource });
            }
        }
    }
    Ok(())
}

fn kind_of_sum(sum: &[u8]) -> Result<PointKind, OtlpError> {
    let mut kind = PointKind::Total;
    for field in Fields(sum) {
        let field = field?;
        if let (2, FieldValue::Varint(temporality)) = (field.number, field.value) {
            kind = if temporality == 1 { PointKind::Delta } else { PointKind::Total };
        }
    }
    Ok(kind)
}

fn value(point: &[u8]) -> Result<Option<f64>, OtlpError> {
    let mut value = None;
    for field in Fields(point) {
        let field = field?;
        match (field.number, field.value) {
            (4, FieldValue::Fixed64(bits)) => value = Some(f64::from_bits(bits)),
            (6, FieldValue::Fixed64(bits)) => value = Some(bits.cast_signed() as f64),
            _ => {}
        }
    }
    Ok(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::otlp::with_attributes;
    use milena_base::protobuf::{put_bytes, put_varint};

    fn message(parts: &[(u64, &[u8])]) -> Vec<u8> {
        let mut out = Vec::new();
        parts.iter().for_each(|(number, bytes)| put_bytes(&mut out, *number, bytes));
        out
    }

    fn pair(key: &str, value: &str) -> Vec<u8> {
        message(&[(1, key.as_bytes()), (2, &message(&[(1, value.as_bytes())]))])
    }

    fn point(value: f64, attributes: &[u8]) -> Vec<u8> {
        let mut out = vec![4 << 3 | 1];
        out.extend_from_slice(&value.to_le_bytes());
        put_bytes(&mut out, 7, attributes);
        out
    }

    fn of_resource(resource: &[u8], metric: &[u8]) -> Vec<u8> {
        message(&[(1, resource), (2, &message(&[(2, metric)]))])
    }

    /// Builds a gauge, and a delta sum whose temporality follows its data points.
    fn sample() -> Vec<u8> {
        let gauge = message(&[(1, &point(1.5, &pair("node_id", "7")))]);
        let mut sum = message(&[(1, &point(3.0, &pair("a", "b")))]);
        put_varint(&mut sum, 2 << 3);
        put_varint(&mut sum, 1);
        let resource = message(&[(1, &pair("group_id", "g")), (1, &pair("client_id", "forged"))]);
        message(&[
            (1, &of_resource(&resource, &message(&[(5, &gauge), (1, b"latency")]))),
            (1, &of_resource(&resource, &message(&[(1, b"total"), (7, &sum)]))),
        ])
    }

    fn read(data: &[u8]) -> Vec<String> {
        let mut found = Vec::new();
        let displayed = |attributes: Attributes<'_>| {
            attributes.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>()
        };
        read_points(data, |point| {
            let MetricPoint { name, kind, value, attributes, resource } = point;
            let (attributes, resource) = (displayed(attributes), displayed(resource));
            found.push(format!("{name} {kind:?} {value} {attributes:?} {resource:?}"));
        })
        .unwrap();
        found
    }

    /// Also checks that deltas are not mistaken for cumulative totals.
    #[test]
    fn values_are_found_in_their_messages() {
        let resource = r#"["group_id=g", "client_id=forged"]"#;
        let expected = [
            format!(r#"latency Gauge 1.5 ["node_id=7"] {resource}"#),
            format!(r#"total Delta 3 ["a=b"] {resource}"#),
        ];
        assert_eq!(read(&sample()), expected);
    }

    /// A client must not be able to impersonate another, or make a small message expand without
    /// limit.
    #[test]
    fn attributes_of_the_connection_replace_what_the_client_says() {
        let own = [("client_id", "c"), ("user", "alice")];
        let passed_on = with_attributes(&sample(), &own, 1000).unwrap();
        let resource = r#"["group_id=g", "client_id=c", "user=alice"]"#;
        let expected = [
            format!(r#"latency Gauge 1.5 ["node_id=7"] {resource}"#),
            format!(r#"total Delta 3 ["a=b"] {resource}"#),
        ];
        assert_eq!(read(&passed_on), expected);
        assert_eq!(parts(&passed_on, 1).count(), 1, "equal resources are written once");
        let many = message(&[(1, &message(&[(3, b"x")])), (1, &message(&[(1, b"\x10\x01")]))]);
        let many = many.repeat(1000);
        assert_eq!(with_attributes(&many, &own, 20_000), Err(OtlpError::TooLarge));
    }

    #[test]
    fn damaged_messages_are_rejected() {
        let sample = sample();
        for end in 1..sample.len() {
            let cut = &sample[..end];
            if parts(cut, 1).all(|part| part.is_ok()) {
                continue;
            }
            assert_eq!(read_points(cut, |_| ()), Err(OtlpError::Malformed), "{end}");
            assert_eq!(with_attributes(cut, &[], 1000), Err(OtlpError::Malformed), "{end}");
        }
        for at in 0..sample.len() {
            for bits in [0x80, 0xff, 1, 7] {
                let mut changed = sample.clone();
                changed[at] ^= bits;
                let _ = read_points(&changed, |point| point.attributes.iter().for_each(drop));
                let _ = with_attributes(&changed, &[("a", "b")], 1000);
            }
        }
    }
}
