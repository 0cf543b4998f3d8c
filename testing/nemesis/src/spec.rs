//! A topology, workload or fault with its options, written as `name:key=value:flag`.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::str::FromStr;

use crate::error::RunResult;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Spec {
    name: String,
    /// The options that have not been taken.
    options: BTreeMap<String, String>,
}

impl Spec {
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Removes and parses an option. A bare flag has the value `true`.
    pub fn take<T: FromStr>(&mut self, key: &str, default: T) -> RunResult<T> {
        let Some(text) = self.options.remove(key) else { return Ok(default) };
        text.parse().map_err(|_| format!("{}: `{text}` is not valid for {key}", self.name).into())
    }

    /// Fails if an option was not taken, so that a misspelled one is not ignored.
    pub fn reject_unknown(&self) -> RunResult {
        match self.options.keys().next() {
            Some(key) => Err(format!("{} has no option `{key}`", self.name).into()),
            None => Ok(()),
        }
    }
}

impl FromStr for Spec {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        let mut parts = text.split(':');
        let name = parts.next().unwrap_or_default().to_owned();
        let pairs = parts.map(|part| part.split_once('=').unwrap_or((part, "true")));
        Ok(Self { name, options: pairs.map(|(key, value)| (key.into(), value.into())).collect() })
    }
}

impl fmt::Display for Spec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        self.options.iter().try_for_each(|(key, value)| write!(f, ":{key}={value}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_and_unknown_options_are_rejected() {
        let mut spec: Spec = "records:rate=5:java:size=x:rat=1".parse().unwrap();
        assert_eq!((spec.take("rate", 0).unwrap(), spec.take("java", false).unwrap()), (5, true));
        assert!(spec.take("size", 0).is_err());
        assert_eq!(spec.reject_unknown().unwrap_err().to_string(), "records has no option `rat`");
    }
}
