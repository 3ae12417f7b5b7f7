//! Reads the credentials for a registry that come with a service.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use proto::model::Registry;
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::Error;

/// The contents of the header `X-Registry-Auth`, which Docker's client sends.
#[derive(Clone, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, rename_all = "lowercase")]
pub struct RegistryAuth {
    pub username: String,
    pub password: String,
    /// Base64 of `username:password`, as in Docker's configuration file.
    auth: String,
    #[serde(rename = "serveraddress")]
    pub server_address: String,
    /// An OAuth 2 refresh token, instead of a password.
    #[serde(rename = "identitytoken")]
    pub identity_token: String,
    /// A bearer token, which is sent unchanged.
    #[serde(rename = "registrytoken")]
    pub registry_token: String,
}

impl RegistryAuth {
    pub fn basic(username: impl Into<String>, password: impl Into<String>) -> Self {
        Self { username: username.into(), password: password.into(), ..Self::default() }
    }

    /// Reads JSON, or base64 of JSON (URL-safe or not, padded or not). `None`: the text has no credentials.
    pub fn parse(text: &str) -> Result<Option<Self>, Error> {
        let text = text.trim();
        if text.is_empty() {
            return Ok(None);
        }
        let invalid =
            || Error::config("registry credentials", "no base64 of JSON with username and password");
        let json = match text.starts_with('{') {
            true => text.as_bytes().to_vec(),
            false => {
                let text = text.trim_end_matches('=').replace('+', "-").replace('/', "_");
                URL_SAFE_NO_PAD.decode(text).map_err(|_| invalid())?
            }
        };
        let fields: Option<Map<String, Value>> = serde_json::from_slice(&json).map_err(|_| invalid())?;
        // docker-py writes `Username` for a login from a credential helper, and `null` for what it lacks.
        let fields = fields.into_iter().flatten().filter(|(_, value)| !value.is_null());
        let fields = Value::from_iter(fields.map(|(name, value)| (name.to_ascii_lowercase(), value)));
        let mut auth = Self::deserialize(fields).map_err(|_| invalid())?;
        auth.split_auth().ok_or_else(invalid)?;
        Ok((auth != Self::default()).then_some(auth))
    }

    /// Returns whether the login is for this registry. One without an address is for the registry of its image.
    pub fn is_for(&self, registry: &Registry) -> bool {
        self.server_address.is_empty() || Registry::at(&self.server_address) == *registry
    }

    fn split_auth(&mut self) -> Option<()> {
        if self.username.is_empty() && !self.auth.is_empty() {
            let pair = String::from_utf8(STANDARD.decode(&self.auth).ok()?).ok()?;
            let (username, password) = pair.split_once(':')?;
            (self.username, self.password) = (username.into(), password.trim_end_matches('\0').into());
        }
        self.auth.clear();
        Some(())
    }
}

impl fmt::Debug for RegistryAuth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RegistryAuth").field("username", &self.username).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_parsed_as_docker_sends_them() {
        let json = r#"{"Username":"u","password":"p","serveraddress":"r:5000","auth":null}"#;
        for text in [json.to_owned(), STANDARD.encode(json), URL_SAFE_NO_PAD.encode(json)] {
            let auth = RegistryAuth::parse(&text).unwrap().unwrap();
            assert_eq!((auth.username.as_str(), auth.password.as_str()), ("u", "p"));
            assert!(!format!("{auth:?}").contains("\"p\""));
        }
        let auth = RegistryAuth::parse(r#"{"auth":"dTpw"}"#).unwrap().unwrap();
        assert_eq!(auth, RegistryAuth::basic("u", "p"));
        assert_eq!(RegistryAuth::parse("").unwrap(), None);
        assert_eq!(RegistryAuth::parse("e30=").unwrap(), None);
        assert!(RegistryAuth::parse("???").is_err());
    }

    #[test]
    fn a_login_is_only_for_the_registry_that_it_names() {
        let login = |address: &str| {
            let json = format!(r#"{{"username":"u","password":"p","serveraddress":"{address}"}}"#);
            RegistryAuth::parse(&json).unwrap().unwrap()
        };
        let (hub, other) = (Registry::of_image("nginx"), Registry::of_image("registry.example:5000/app"));
        for address in ["https://index.docker.io/v1/", "docker.io", ""] {
            assert!(login(address).is_for(&hub), "{address}");
        }
        assert!(login("registry.example:5000").is_for(&other));
        assert!(!login("registry.example:5000").is_for(&hub) && !login("registry.example").is_for(&other));
    }
}
