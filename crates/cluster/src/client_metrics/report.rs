//! The latest metrics of a client, bounded in size.

use std::collections::BTreeMap;

use milena_protocol::otlp::{Attributes, MetricPoint, OtlpError, PointKind, read_points};

const MAX_DATA_POINTS: usize = 500;
const MAX_TEXT_BYTES: usize = 64 << 10;
/// Strings from a client are truncated to this many characters.
const MAX_TEXT_CHARS: usize = 250;
/// The maximum number of attributes per data point, and for the client itself.
const MAX_ATTRIBUTES: usize = 8;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientIdentity {
    pub client_id: String,
    /// The authenticated principal, such as `User:alice`.
    pub principal: String,
    pub address: String,
    pub software_name: String,
    pub software_version: String,
}

#[derive(Clone, Debug, PartialEq)]
pub struct ClientDataPoint {
    pub name: String,
    /// The labels of the data point, such as `node_id`.
    pub attributes: Vec<(String, String)>,
    pub kind: PointKind,
    /// The value. Deltas are accumulated since the client's first push to this node.
    pub value: f64,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClientReport {
    pub identity: ClientIdentity,
    /// The attributes that the client reports about itself, such as `group_id`, `transactional_id`
    /// and `client_rack`.
    pub about: BTreeMap<String, String>,
    /// The data points, sorted by name and attributes.
    pub figures: Vec<ClientDataPoint>,
    pub(super) text_bytes: usize,
}

impl ClientDataPoint {
    fn key(&self) -> (&str, &[(String, String)]) {
        (&self.name, &self.attributes)
    }

    fn text_bytes(&self) -> usize {
        let attributes = self.attributes.iter().map(|(name, value)| name.len() + value.len());
        self.name.len() + attributes.sum::<usize>()
    }
}

impl ClientReport {
    /// Decodes metrics in OpenTelemetry's binary format, dropping anything that exceeds the limits.
    pub fn read(identity: ClientIdentity, metrics: &[u8]) -> Result<Self, OtlpError> {
        let ClientIdentity { client_id, principal, address, software_name, software_version } =
            identity;
        let identity = ClientIdentity {
            client_id: cut(&client_id),
            principal: cut(&principal),
            address,
            software_name: cut(&software_name),
            software_version: cut(&software_version),
        };
        let mut report = Self { identity, ..Self::default() };
        read_points(metrics, |point| report.add(&point))?;
        report.figures.sort_by(|one, other| one.key().cmp(&other.key()));
        report.figures.dedup_by(|one, other| one.key() == other.key());
        Ok(report)
    }

    fn add(&mut self, point: &MetricPoint<'_>) {
        if self.figures.len() == MAX_DATA_POINTS || !point.value.is_finite() {
            return;
        }
        if self.about.is_empty() {
            self.about = texts(point.resource).collect();
        }
        let metric = ClientDataPoint {
            name: cut(point.name),
            attributes: texts(point.attributes).collect(),
            kind: point.kind,
            value: point.value,
        };
        let text_bytes = self.text_bytes + metric.text_bytes();
        if text_bytes <= MAX_TEXT_BYTES {
            self.text_bytes = text_bytes;
            self.figures.push(metric);
        }
    }

    /// Adds the accumulated deltas of the client's earlier pushes.
    pub(super) fn continue_from(&mut self, earlier: &Self) {
        for sum in earlier.figures.iter().filter(|metric| metric.kind == PointKind::Delta) {
            match self.figures.binary_search_by(|metric| metric.key().cmp(&sum.key())) {
                Ok(at) => {
                    if let Some(metric) = self.figures.get_mut(at) {
                        metric.value += sum.value;
                    }
                }
                Err(at) if self.figures.len() < MAX_DATA_POINTS => {
                    self.text_bytes += sum.text_bytes();
                    self.figures.insert(at, sum.clone());
                }
                Err(_) => {}
            }
        }
    }

    pub(super) fn size_bytes(&self) -> usize {
        let attributes = self.figures.iter().map(|metric| metric.attributes.len());
        self.text_bytes
            + (self.figures.len() * size_of::<ClientDataPoint>())
            + attributes.sum::<usize>() * size_of::<(String, String)>()
            + MAX_TEXT_CHARS * (self.about.len() + 1)
    }
}

fn texts(attributes: Attributes<'_>) -> impl Iterator<Item = (String, String)> {
    attributes.iter().take(MAX_ATTRIBUTES).map(|(name, value)| (cut(name), cut(&value)))
}

fn cut(text: &str) -> String {
    text.chars().take(MAX_TEXT_CHARS).collect()
}
