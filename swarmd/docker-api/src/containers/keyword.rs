//! Reads the fields whose value is one of a few words.

use docker_json::read::{Error, Object};

/// Reads a field that is empty or has one of these values, in lower case.
pub fn read(json: &Object<'_>, name: &str, allowed: &[&str]) -> Result<String, Error> {
    let given = json.get::<String>(name)?.to_ascii_lowercase();
    if given.is_empty() || allowed.contains(&given.as_str()) {
        return Ok(given);
    }
    Err(json.error(name, format!("swarmd does not support {given:?} here, only {}", allowed.join(", "))))
}
