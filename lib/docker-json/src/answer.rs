//! The answers of Docker's API, as types. The daemon writes them, and `swarmctl` reads those that derive `Deserialize`.
//!
//! Each field names its JSON key and, as in Docker's Go structs, whether it is `omitempty`. The types describe what swarmd
//! serves: the fields of all API versions that it accepts, and a few fields that Docker lacks. ADR 0016 says why they are
//! not generated from Docker's schema.

/// Declares structs that serialize as Docker's answers, and lists their `omitempty` keys in `OMITTED_IF_EMPTY`.
///
/// `..name: Type` embeds the fields of another struct.
macro_rules! answers {
    ($(
        $(#[$attribute:meta])*
        pub struct $name:ident {
            $(..$embedded:ident: $embedded_type:ty,)*
            $($(#[$doc:meta])* $field:ident: $type:ty = $key:literal $($omitempty:ident)?,)*
        }
    )+) => {
        $(
            #[derive(Clone, Debug, Default, PartialEq, serde::Serialize)]
            $(#[$attribute])*
            #[serde(default)]
            pub struct $name {
                $(
                    $(#[$doc])*
                    #[serde(rename = $key)]
                    $(
                        #[doc = concat!("(", stringify!($omitempty), ")")]
                        #[serde(skip_serializing_if = "crate::empty::is_empty")]
                    )?
                    pub $field: $type,
                )*
                $(#[serde(flatten)] pub $embedded: $embedded_type,)*
            }
        )+

        pub(super) const OMITTED_IF_EMPTY: &[&str] = &[$($($(omitted!($key $omitempty),)?)*)+];
    };
}

macro_rules! omitted {
    ($key:literal omitempty) => {
        $key
    };
}

pub mod cluster;
pub mod common;
pub mod container;
pub mod image;
pub mod network;
pub mod node;
pub mod process;
pub mod service;
pub mod system;
pub mod task;
pub mod volume;

use std::sync::LazyLock;

/// The keys that an answer lacks if their value is empty. Templates read them as empty.
pub static OMITTED_IF_EMPTY: LazyLock<Vec<&str>> = LazyLock::new(|| {
    [
        cluster::OMITTED_IF_EMPTY,
        common::OMITTED_IF_EMPTY,
        container::OMITTED_IF_EMPTY,
        image::OMITTED_IF_EMPTY,
        network::OMITTED_IF_EMPTY,
        node::OMITTED_IF_EMPTY,
        process::OMITTED_IF_EMPTY,
        service::OMITTED_IF_EMPTY,
        system::OMITTED_IF_EMPTY,
        task::OMITTED_IF_EMPTY,
        volume::OMITTED_IF_EMPTY,
    ]
    .concat()
});

/// Converts an answer for templates, and for printing with sorted keys.
pub fn to_value(answer: impl serde::Serialize) -> serde_json::Value {
    serde_json::to_value(answer).expect("the keys of answers are strings")
}

/// An item of a list that grows with the swarm.
pub trait ListItem {
    /// Appends the JSON. Unlike `Serialize`, this is compiled with this crate, which a release optimises for speed (ADR 0017).
    fn append_to(&self, text: &mut Vec<u8>);
}

macro_rules! list_items {
    ($($type:ty),+) => {$(
        impl ListItem for $type {
            fn append_to(&self, text: &mut Vec<u8>) {
                serde_json::to_writer(text, self).expect("an answer can be written to memory");
            }
        }
    )+};
}

list_items!(task::Task, service::Service, service::Data);
