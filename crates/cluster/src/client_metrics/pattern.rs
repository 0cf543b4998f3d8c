//! Matching of clients against subscriptions.

use std::collections::BTreeMap;

use crate::configs::elements;
use crate::pattern::{Alphabet, NamePattern, StepBudget};

#[derive(Clone, Copy, Debug)]
pub struct ClientAttributes<'a> {
    /// The client id, or empty if the client sent none.
    pub client_id: &'a str,
    /// The client instance id, assigned in the first response.
    pub instance_id: &'a str,
    pub software_name: &'a str,
    pub software_version: &'a str,
    pub address: &'a str,
    pub port: &'a str,
}

impl<'a> ClientAttributes<'a> {
    fn get(&self, name: &str) -> Option<&'a str> {
        Some(match name {
            "client_id" => self.client_id,
            "client_instance_id" => self.instance_id,
            "client_software_name" => self.software_name,
            "client_software_version" => self.software_version,
            "client_source_address" => self.address,
            "client_source_port" => self.port,
            _ => return None,
        })
    }

    const NONE: Self = Self {
        client_id: "",
        instance_id: "",
        software_name: "",
        software_version: "",
        address: "",
        port: "",
    };
}

/// Regular expressions by attribute name, all of which must match.
#[derive(Clone, Debug, Default)]
pub struct ClientPatterns(BTreeMap<String, NamePattern>);

impl ClientPatterns {
    /// Reads a list such as `client_id=app-.*,client_software_name=librdkafka`.
    pub fn read(list: &str) -> Result<Self, String> {
        let mut patterns = BTreeMap::new();
        let mut budget = StepBudget::for_one_name();
        for pattern in elements(list) {
            let invalid =
                |why: &str| format!("Illegal client matching pattern: {pattern:.1000}: {why}");
            let (name, expression) = pattern.split_once('=').unwrap_or((pattern, ""));
            let (name, expression) = (name.trim(), expression.trim());
            if ClientAttributes::NONE.get(name).is_none() {
                return Err(invalid(
                    "the attributes are client_id, client_instance_id, client_software_name, \
                     client_software_version, client_source_address and client_source_port",
                ));
            }
            if expression.is_empty() || expression.contains('=') {
                return Err(invalid("it must be ATTRIBUTE=EXPRESSION, without another ="));
            }
            let whole = NamePattern::compile(expression, Alphabet::Unicode, &mut budget)
                .map_err(|error| invalid(&error.to_string()))?;
            patterns.insert(name.to_owned(), whole);
        }
        Ok(Self(patterns))
    }

    /// Returns whether every expression matches the whole value of its attribute. A missing
    /// attribute never matches, nor does an expression that exceeds the step budget.
    pub fn fit(&self, client: &ClientAttributes<'_>) -> bool {
        self.0.iter().all(|(name, expression)| {
            let value = client.get(name).filter(|value| !value.is_empty());
            value.is_some_and(|value| {
                expression.matcher(StepBudget::for_one_name()).is_match(value) == Ok(true)
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_fit_whole_values() {
        let client = ClientAttributes {
            client_id: "app-1",
            instance_id: "",
            software_name: "librdkafka",
            software_version: "2.14.0",
            address: "127.0.0.1",
            port: "4711",
        };
        let fits = |list| ClientPatterns::read(list).unwrap().fit(&client);
        for list in ["", " client_id = app-. ", "client_id=app-1,client_software_version=2[.]14.*"]
        {
            assert!(fits(list), "{list}");
        }
        for list in
            ["client_id=app", "client_id=app-1,client_source_port=1", "client_instance_id=.*"]
        {
            assert!(!fits(list), "{list}");
        }
    }

    /// A typo must not create a subscription that matches no client, or all of them.
    #[test]
    fn invalid_patterns_are_rejected() {
        for list in [
            "client_id",
            "client_id=",
            "client=a",
            "client_id=a=b",
            "client_id=(",
            "client_id=a)|(b",
        ] {
            let error = ClientPatterns::read(list).unwrap_err();
            assert!(error.starts_with("Illegal client matching pattern: "), "{error}");
        }
    }
}
