//! The objects of Docker's API, as any version of dockerd or swarmd sends them.
//!
//! A type declares only the fields that the import uses. As in Go, a field that is absent or `null` has its
//! default value, and a default value is not sent. A field is an `Option` where its absence means something
//! else than zero, to Docker or in a Compose file.
//!
//! Invariant: an object that is read and sent back loses nothing, not even the fields of a newer Docker.

/// Declares structs whose fields name their JSON keys, in the notation of `docker_json::answer`.
macro_rules! objects {
    ($(
        $(#[$attribute:meta])*
        pub struct $name:ident {
            $($(#[$doc:meta])* $field:ident: $type:ty = $key:literal,)*
        }
    )+) => {$(
        $(#[$attribute])*
        #[derive(Clone, Debug, Default, PartialEq, serde::Serialize)]
        pub struct $name {
            $(
                $(#[$doc])*
                #[serde(rename = $key, skip_serializing_if = "super::is_default")]
                pub $field: $type,
            )*
            /// The fields that are not declared.
            #[serde(flatten)]
            pub other: super::Fields,
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let mut fields: super::Fields = serde::Deserialize::deserialize(deserializer)?;
                Ok(Self { $($field: super::take_field::<_, D::Error>(&mut fields, $key)?,)* other: fields })
            }
        }
    )+};
}

pub mod common;
pub mod container_spec;
pub mod data;
pub mod engine;
pub mod mount;
pub mod network;
pub mod node;
pub mod service;
pub mod task;

use serde::de::{DeserializeOwned, Error};
use serde_json::Value;

pub type Fields = serde_json::Map<String, Value>;
pub type Nanoseconds = i64;

fn take_field<T: DeserializeOwned + Default, E: Error>(fields: &mut Fields, key: &str) -> Result<T, E> {
    match fields.remove(key) {
        None | Some(Value::Null) => Ok(T::default()),
        Some(value) => T::deserialize(value).map_err(|cause| E::custom(format_args!("{key}: {cause}"))),
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[cfg(test)]
mod tests;
