//! Constraints on the values of configuration keys.

use super::kind::ConfigType;
use super::offset_reset::ShareOffsetReset;
use super::values::ConfigValue as _;

/// The assignors of streams groups.
pub(super) const TASK_ASSIGNORS: &[&str] = &["sticky"];

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ValueConstraint {
    Any,
    /// Numbers in a range, both ends included.
    Between {
        least: i64,
        most: i64,
        /// Whether −1 is also valid.
        or_minus_one: bool,
    },
    /// Real numbers in a range, both ends included.
    Fraction(f64, f64),
    NotEmpty,
    /// A list in which an empty element is an error, instead of being skipped.
    NoEmptyElement,
    /// One of these words; in a list, each element.
    OneOf(&'static [&'static str]),
    OneOrMoreOf(&'static [&'static str]),
    OneOfAnyCase(&'static [&'static str]),
    /// `*`, or comma-separated pairs `partition:broker`.
    ThrottledReplicas,
    /// `latest`, `earliest` or `by_duration:` and an ISO 8601 duration.
    ResetStrategy,
    /// Comma-separated pairs `host:number`.
    HostLimits,
    /// Any string without the prefix of internal topics.
    NotInternal,
}

impl ValueConstraint {
    /// Whether a canonical value is in range. Words were checked when the value was normalised.
    pub(super) fn allows(self, value: &str) -> bool {
        let number = value.parse::<i64>();
        match self {
            Self::Between { least, most, or_minus_one } => match number {
                Ok(number) => (least..=most).contains(&number) || or_minus_one && number == -1,
                Err(_) => Self::Fraction(least as f64, most as f64).allows(value),
            },
            Self::Fraction(least, most) => {
                value.parse::<f64>().is_ok_and(|number| (least..=most).contains(&number))
            }
            Self::NotEmpty | Self::OneOrMoreOf(_) => !value.is_empty(),
            Self::NotInternal => !value.starts_with("__"),
            _ => true,
        }
    }

    /// Returns Kafka's error message for an invalid value, if it has a fixed one.
    pub(super) fn rejection_reason(self, kind: ConfigType, value: &str) -> Option<String> {
        let is_number = matches!(
            kind,
            ConfigType::Int | ConfigType::Short | ConfigType::Long | ConfigType::Double
        );
        let Ok(number) = value.trim().parse::<f64>() else {
            return match self {
                _ if is_number => {
                    let (number, expected) = (kind.name().to_uppercase(), self.reported(kind));
                    Some(format!("Not a number of type {number}. It must be {expected}"))
                }
                Self::OneOf(TASK_ASSIGNORS) => Some(format!(
                    "'{value}' is not a registered task assignor. Registered assignors are: {}",
                    TASK_ASSIGNORS.join(", ")
                )),
                Self::OneOf(words) | Self::OneOrMoreOf(words) | Self::OneOfAnyCase(words) => {
                    Some(format!("String must be one of: {}", words.join(", ")))
                }
                _ => None,
            };
        };
        match self {
            Self::Between { least, .. } if number < least as f64 => {
                Some(format!("Value must be at least {least}"))
            }
            Self::Between { most, .. } if number > most as f64 => {
                Some(format!("Value must be no more than {most}"))
            }
            _ => None,
        }
    }

    pub(super) fn reported(self, kind: ConfigType) -> String {
        let noun = match kind {
            ConfigType::Boolean => return "true or false".to_owned(),
            ConfigType::Int | ConfigType::Short | ConfigType::Long => "an integer",
            ConfigType::Double => "a number",
            ConfigType::List => "a comma-separated list",
            ConfigType::Class => "a class name",
            ConfigType::String | ConfigType::Password => "any text",
        };
        match self {
            Self::Any => noun.to_owned(),
            Self::Between { least, most: i64::MAX, .. } => format!("{noun} of at least {least}"),
            Self::Between { least, most, or_minus_one: false } => {
                format!("{noun} from {least} to {most}")
            }
            Self::Between { least, most, .. } => format!("{noun} from {least} to {most}, or -1"),
            Self::Fraction(least, most) => format!("{noun} from {least} to {most}"),
            Self::OneOf(words) if kind == ConfigType::List => {
                format!("a list of {}", words.join(", "))
            }
            Self::OneOf(words) | Self::OneOfAnyCase(words) => {
                format!("one of {}", words.join(", "))
            }
            Self::OneOrMoreOf(words) => format!("at least one of {}", words.join(", ")),
            Self::NotEmpty => format!("{noun}, not empty"),
            Self::NoEmptyElement => format!("{noun} without empty elements"),
            Self::ThrottledReplicas => "* or a list of partition:broker".to_owned(),
            Self::NotInternal => format!("{noun} that does not start with __"),
            Self::HostLimits => "a list of host:number".to_owned(),
            Self::ResetStrategy => "latest, earliest or by_duration:PnDTnHnMn.nS".to_owned(),
        }
    }
}

/// Whether a word is a pair `partition:broker` of two numbers.
pub(super) fn is_throttled_replica(word: &str) -> bool {
    let is_number =
        |text: &str| text.bytes().all(|byte| byte.is_ascii_digit()) && text.parse::<i32>().is_ok();
    word.split_once(':').is_some_and(|(index, id)| is_number(index) && is_number(id))
}

pub(super) fn is_reset_strategy(word: &str) -> bool {
    ShareOffsetReset::read(word, 1).is_some()
}
