//! Writes the specs of a stack as a Compose file, and compares two such files. See `docs/internals/stacks.md`.
//!
//! This is the reverse of `translate`. A setting that Compose lacks gets a key that begins with `x-`.
//!
//! Invariant: the specs are destructured in full, so a new field does not compile until it has a key here.

mod container;
mod declarations;
mod deploy;
mod diff;
mod hiding;
mod listing;
mod mounts;
mod service;
mod storage;
#[cfg(test)]
mod tests;
mod values;

use proto::model::{ServiceSpec, StackSpec};
use proto::printable;
use proto::stack::GetRevisionResponse;
use serde_json::{Value, json};

use self::declarations::Declarations;
pub use self::diff::{Hunk, Line, Mark};
pub use self::hiding::{HIDDEN, Values};
pub use self::listing::{Setting, settings_of};

const SECTIONS: [&str; 7] = ["name", "services", "networks", "volumes", "secrets", "configs", "x-swarmd"];

/// The default is the empty file before a stack's first revision.
#[derive(Default)]
pub struct StackFile(Value);

impl StackFile {
    pub fn new(stack: &str, revision: &GetRevisionResponse) -> Result<Self, proto::convert::Error> {
        let spec = StackSpec::try_from(revision.spec.clone().unwrap_or_default())?;
        let mut declarations = Declarations::new(stack);
        declarations.add_own(&spec.networks, revision);

        let mut services = json!({});
        for member in &spec.services {
            let mut service = service::write(&member.spec, &member.restarts_with, &mut declarations);
            deploy::remove_defaults(&mut service, member.has_default_restart);
            services[declarations.short_name(member.name())] = values::filled(service);
        }
        let section = storage::write(&spec.storage, &mut declarations);

        let images = spec.image_updates.map(|updates| {
            json!({
                "image-updates": if updates.delay.is_some() { "auto" } else { "notify" },
                "image-check-every": proto::units::duration(updates.interval),
                "image-update-delay": updates.delay.map(proto::units::duration),
            })
        });

        let mut file = declarations.into_sections();
        file["name"] = stack.into();
        file["services"] = services;
        file["x-swarmd"] =
            values::merged([section, json!({ "one-node": spec.one_node })].into_iter().chain(images));
        Ok(Self(values::filled(file)))
    }

    /// `spec` has the names of its networks in place of their ids. All objects keep their full names.
    pub fn of_service(spec: &ServiceSpec) -> Self {
        let mut declarations = Declarations::new("");
        let service = service::write(spec, &[], &mut declarations);

        let mut file = declarations.into_sections();
        file["services"][spec.annotations.name.as_str()] = values::filled(service);
        Self(values::filled(file))
    }

    pub fn to_yaml(&self, values: Values) -> String {
        self.yaml_after(&Self::default(), values)
    }

    /// A hidden value that has changed still appears as a change.
    pub fn changes_since(&self, earlier: &Self, values: Values) -> Vec<Hunk> {
        diff::hunks(&earlier.to_yaml(values), &self.yaml_after(earlier, values))
    }

    fn yaml_after(&self, earlier: &Self, values: Values) -> String {
        let mut file = self.0.clone();
        if values == Values::Hidden {
            hiding::hide(&mut file, &earlier.0);
        }
        values::escape_dollars(&mut file);

        let sections = SECTIONS.into_iter().filter_map(|name| Some(json!({ name: file.get(name)? })));
        printable::lines(&String::from_iter(sections.map(|section| yaml(&section)))).into_owned()
    }
}

/// A long value stays on the line of its key, so that a diff shows both.
fn yaml(value: &Value) -> String {
    let options = serde_saphyr::ser_options! { folded_wrap_chars: usize::MAX };
    serde_saphyr::to_string_with_options(value, options).expect("YAML can express all of JSON")
}
