//! Reads the settings that describe the node to the scheduler.

use std::collections::BTreeMap;

use proto::model::GenericResource;

use super::Error;

/// The daemon writes the labels that begin like this itself.
const RESERVED_PREFIX: &str = "swarm.";

/// A flag replaces the label of the file that has its key.
pub(super) fn labels(file: Vec<String>, flags: Vec<String>) -> Result<BTreeMap<String, String>, Error> {
    let mut labels = read_labels(file)?;
    labels.extend(read_labels(flags)?);
    Ok(labels)
}

fn read_labels(texts: Vec<String>) -> Result<BTreeMap<String, String>, Error> {
    let mut labels = BTreeMap::new();
    for text in texts {
        let error = |reason| Error::Label { value: text.clone(), reason };
        let label = text.split_once('=').map(|(key, value)| (key.trim(), value.trim()));
        let (key, value) =
            label.filter(|(key, _)| !key.is_empty()).ok_or_else(|| error("expected <key>=<value>"))?;
        if key.to_lowercase().starts_with(RESERVED_PREFIX) {
            return Err(error("keys that begin with \"swarm.\" are reserved for swarmd"));
        }
        if labels.insert(key.to_owned(), value.to_owned()).is_some_and(|earlier| earlier != value) {
            return Err(error("the key has another value already"));
        }
    }
    Ok(labels)
}

/// Flags replace the list of the file.
pub(super) fn generic_resources(
    file: Vec<String>,
    flags: Vec<String>,
) -> Result<Vec<GenericResource>, Error> {
    let mut resources: Vec<GenericResource> = Vec::new();
    for text in if flags.is_empty() { file } else { flags } {
        let error = |reason| Error::GenericResource { value: text.clone(), reason };
        let new = GenericResource::parse(&text)
            .ok_or_else(|| error("expected <kind>=<number> or <kind>=<name>"))?;
        let is_named = |resource: &GenericResource| matches!(resource, GenericResource::Named { .. });
        let mut of_kind = resources.iter().filter(|earlier| earlier.kind() == new.kind());
        if of_kind.any(|earlier| *earlier == new || !is_named(earlier) || !is_named(&new)) {
            return Err(error("a kind has either one number, or names that differ"));
        }
        resources.push(new);
    }
    Ok(resources)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(text: &str) -> Vec<String> {
        text.split_whitespace().map(Into::into).collect()
    }

    #[test]
    fn flags_take_precedence_and_wrong_values_are_refused() {
        let merged = labels(list("zone=a disk=ssd"), list("zone=b")).unwrap();
        assert_eq!(merged, BTreeMap::from([("disk".into(), "ssd".into()), ("zone".into(), "b".into())]));
        for wrong in ["zone", "=a", "swarm.routes=x", "zone=a zone=b"] {
            assert!(labels(Vec::new(), list(wrong)).is_err(), "{wrong}");
        }
        assert_eq!(generic_resources(list("ssd=1"), list("gpu=a gpu=b ssd=2")).unwrap().len(), 3);
        for wrong in ["gpu", "gpu=-1", "gpu=a gpu=a", "gpu=a gpu=1", "ssd=1 ssd=2"] {
            assert!(generic_resources(Vec::new(), list(wrong)).is_err(), "{wrong}");
        }
    }
}
