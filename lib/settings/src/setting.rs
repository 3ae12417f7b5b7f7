//! A row in a table of settings.

use proto::model::setting_labels::PREFIX;

/// One setting of a `T`.
pub struct Setting<T> {
    /// The name of the flag, of the key in `x-swarmd`, and of the label after its prefix.
    pub name: &'static str,
    pub shape: Shape,
    parse: Parse<T>,
}

/// The error is a reason for the user.
type Parse<T> = fn(&mut T, &str) -> Result<(), String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    Single,
    /// Each text that is read adds to the setting.
    List,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// The name of the setting.
    pub name: &'static str,
    pub reason: String,
}

// Deriving these would demand them of `T`.
impl<T> Copy for Setting<T> {}

impl<T> Clone for Setting<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Setting<T> {
    pub const fn single(name: &'static str, parse: Parse<T>) -> Self {
        Self { name, shape: Shape::Single, parse }
    }

    pub const fn list(name: &'static str, parse: Parse<T>) -> Self {
        Self { name, shape: Shape::List, parse }
    }

    pub fn label(&self) -> String {
        format!("{PREFIX}{}", self.name)
    }

    pub fn read(&self, target: &mut T, text: &str) -> Result<(), Error> {
        (self.parse)(target, text.trim()).map_err(|reason| Error { name: self.name, reason })
    }
}

impl Error {
    pub(crate) fn new(name: &'static str, reason: impl Into<String>) -> Self {
        Self { name, reason: reason.into() }
    }

    pub fn label(&self) -> String {
        format!("{PREFIX}{}", self.name)
    }
}

/// Refuses the first of these settings that is set.
pub(crate) fn refuse_any(settings: &[(&'static str, bool)], reason: &str) -> Result<(), Error> {
    match settings.iter().find(|(_, is_set)| *is_set) {
        Some((name, _)) => Err(Error::new(name, reason)),
        None => Ok(()),
    }
}
