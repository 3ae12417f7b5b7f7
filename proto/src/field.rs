//! Errors about one field of a message.
//!
//! The status of such an error has a message for people, and a [`FieldError`] in its metadata. So a client can name its own
//! flag instead of the field, and need not parse the message.

use std::fmt::Display;

use prost::Message as _;
use tonic::Status;
use tonic::metadata::MetadataValue;

pub use crate::local::FieldError;
use crate::printable::abridged_to;

const METADATA_KEY: &str = "swarm-field-error-bin";
/// Clients accept 8 KiB of trailers. A byte of the message takes up to three of them, and the metadata is in Base64.
const MAX_MESSAGE_BYTES: usize = 1200;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("{field} is missing")]
    Missing { field: String },
    #[error("{field} has the value {value:?}, expected {expected}")]
    Invalid { field: String, value: String, expected: &'static str },
    #[error("{field}: {what} are not supported by this version")]
    Unsupported { field: String, what: &'static str },
}

impl Error {
    pub fn missing(field: impl Into<String>) -> Self {
        Self::Missing { field: field.into() }
    }

    pub fn invalid(field: impl Into<String>, value: impl Display, expected: &'static str) -> Self {
        Self::Invalid { field: field.into(), value: value.to_string(), expected }
    }

    pub fn unsupported(field: impl Into<String>, what: &'static str) -> Self {
        Self::Unsupported { field: field.into(), what }
    }

    /// The path of the offending field, outermost first.
    pub fn field(&self) -> &str {
        match self {
            Self::Missing { field } | Self::Invalid { field, .. } | Self::Unsupported { field, .. } => field,
        }
    }

    /// Adds the name of the enclosing field to the path.
    #[must_use]
    pub fn within(mut self, outer: &str) -> Self {
        match &mut self {
            Self::Missing { field } | Self::Invalid { field, .. } | Self::Unsupported { field, .. } => {
                let inner = if field.is_empty() { String::new() } else { format!(".{field}") };
                *field = format!("{outer}{inner}");
            }
        }
        self
    }
}

/// The error of a parser for one value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected {0}")]
pub struct Expected(pub &'static str);

/// Adds the name of the enclosing field to an error's path.
pub trait Within {
    fn within(self, outer: &str) -> Self;
}

impl<T> Within for Result<T, Error> {
    fn within(self, outer: &str) -> Self {
        self.map_err(|error| error.within(outer))
    }
}

impl From<&Error> for FieldError {
    fn from(error: &Error) -> Self {
        let (value, reason) = match error {
            Error::Missing { .. } => (None, "a value is required".into()),
            Error::Invalid { value, expected, .. } => (Some(value.clone()), format!("expected {expected}")),
            Error::Unsupported { what, .. } => (None, format!("{what} are not supported by this version")),
        };
        Self { field: error.field().into(), value, reason }
    }
}

impl FieldError {
    /// Adds this error to the metadata of `status`. It is shortened if the message of the status is long.
    pub fn attach_to(mut self, mut status: Status) -> Status {
        if status.message().len() > MAX_MESSAGE_BYTES {
            self.field = abridged_to(&self.field, 100).into();
            self.value = self.value.map(|value| abridged_to(&value, 150).into());
            self.reason = abridged_to(&self.reason, 300).into();
        }
        status.metadata_mut().insert_bin(METADATA_KEY, MetadataValue::from_bytes(&self.encode_to_vec()));
        status
    }

    /// Returns `None` if the status is about no field, or comes from a release before 0.3.
    pub fn of(status: &Status) -> Option<Self> {
        Self::decode(status.metadata().get_bin(METADATA_KEY)?.to_bytes().ok()?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::printable::abridged;

    #[test]
    fn a_status_carries_the_field_within_the_limit_on_trailers() {
        for repetitions in [1, 380, 780, 100_000] {
            let error = Error::invalid("spec.name", "€".repeat(repetitions), "a name");
            let status =
                FieldError::from(&error).attach_to(Status::invalid_argument(abridged(&error.to_string())));
            let read = FieldError::of(&status).unwrap();
            assert_eq!((read.field.as_str(), read.reason.as_str()), ("spec.name", "expected a name"));
            assert!(read.value().starts_with('€'));

            let mut trailers = http::HeaderMap::new();
            status.add_header(&mut trailers).unwrap();
            let bytes: usize =
                trailers.iter().map(|(name, value)| name.as_str().len() + value.len() + 32).sum();
            assert!(bytes < 8000, "{bytes} bytes for {repetitions} characters");
        }
    }
}
