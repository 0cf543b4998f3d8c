//! Typed keys, with which code reads configuration values.

use std::borrow::Cow;
use std::fmt;
use std::marker::PhantomData;

use super::declaration::ConfigDeclaration;
use super::values::ConfigValue;

pub struct ConfigKey<T> {
    pub declaration: &'static ConfigDeclaration,
    pub(super) value: PhantomData<fn() -> T>,
}

impl<T> Clone for ConfigKey<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for ConfigKey<T> {}

impl<T> fmt::Debug for ConfigKey<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl<T> ConfigKey<T> {
    pub const fn name(self) -> &'static str {
        self.declaration.name
    }
}

impl<T: ConfigValue> ConfigKey<T> {
    /// Returns the effective value. `set` looks up the canonical value of a key.
    pub fn read<'a>(self, set: impl Fn(&'static ConfigDeclaration) -> Option<Cow<'a, str>>) -> T {
        let text = self.declaration.first_set(set).or_else(|| self.declaration.default_value());
        self.typed(text.as_deref())
    }

    /// Converts a canonical text to a value; uses the default if the text is invalid.
    pub(super) fn typed(self, text: Option<&str>) -> T {
        let unit_ms = self.declaration.unit_ms();
        text.and_then(|text| T::read(text, unit_ms))
            .or_else(|| self.default_value())
            .expect("every key has a readable default, which a test holds")
    }

    /// The typed default; none if the declaration does not fit the type.
    pub(super) fn default_value(self) -> Option<T> {
        match self.declaration.default_value() {
            Some(text) => T::read(&text, self.declaration.unit_ms()),
            None => T::absent(),
        }
    }
}

/// Declares keys. Each row becomes a typed constant and an entry in the table. The doc comment of a
/// row is also its description in `milena config explain` and `docs/reference/configuration.md`.
macro_rules! keys {
    ($table:ident => $($(#[doc = $doc:literal])+ $name:ident: $type:ty = $declaration:expr;)+) => {
        $(
            $(#[doc = $doc])+
            pub const $name: $crate::configs::ConfigKey<$type> = $crate::configs::ConfigKey {
                declaration: &$declaration.documented(concat!($($doc),+)),
                value: std::marker::PhantomData,
            };
        )+

        /// Every key of this file.
        pub(super) const $table: &[&$crate::configs::ConfigDeclaration] =
            &[$($name.declaration),+];

        #[test]
        fn defaults_fit_their_types() {
            $(assert!($name.default_value().is_some(), "{}", $name.name());)+
        }
    };
}

pub(super) use keys;
