//! Finds a person's name and groups in the claims, which every provider arranges in its own way.

use openidconnect::AdditionalClaims;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::error::Error;

const EMAIL: &str = "email";
const EMAIL_VERIFIED: &str = "email_verified";
/// In the order of preference.
const USUAL_NAMES: [&str; 4] = ["preferred_username", EMAIL, "name", "sub"];

/// Each is the name of a claim, or a path with dots such as `realm_access.roles`.
#[derive(Clone, Copy)]
pub struct ClaimNames<'a> {
    /// `None`: the first of the usual claims that the provider sends.
    pub name: Option<&'a str>,
    pub groups: &'a str,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Identity {
    pub subject: String,
    pub name: String,
    pub groups: Vec<String>,
}

/// The claims of an ID token or of a UserInfo response.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(crate) struct Claims {
    #[serde(flatten)]
    values: Map<String, Value>,
}

impl AdditionalClaims for Claims {}

impl Claims {
    /// Joins the standard claims and the additional ones, which the library keeps apart.
    pub fn of(verified: &impl Serialize) -> Result<Self, Error> {
        serde_json::to_value(verified)
            .and_then(serde_json::from_value)
            .map_err(|error| Error::unusable("the provider's claims", &error))
    }

    pub fn is_complete(&self, names: ClaimNames<'_>) -> bool {
        self.get(names.name.unwrap_or(USUAL_NAMES[0])).is_some() && self.get(names.groups).is_some()
    }

    /// Adds the claims that are missing.
    pub fn complete(&mut self, mut other: Self) {
        // A verification counts only for the address with which it came.
        let without_address = if self.values.contains_key(EMAIL) { &mut other } else { &mut *self };
        without_address.values.remove(EMAIL_VERIFIED);

        for (name, value) in other.values {
            self.values.entry(name).or_insert(value);
        }
    }

    pub fn identity(&self, subject: &str, names: ClaimNames<'_>) -> Result<Identity, Error> {
        let name = match names.name {
            Some(claim) => self.name(claim).ok_or_else(|| Error::NoName(claim.into()))?,
            None => USUAL_NAMES.iter().find_map(|claim| self.name(claim)).unwrap_or(subject),
        };
        if self.is_elsewhere(names.groups) {
            return Err(Error::TooManyGroups(name.into()));
        }
        Ok(Identity { subject: subject.into(), name: name.into(), groups: self.groups(names.groups) })
    }

    /// Microsoft Entra replaces more than 200 groups by a reference to its own API (OpenID Connect Core 1.0, section 5.6.2).
    fn is_elsewhere(&self, claim: &str) -> bool {
        self.get(claim).is_none()
            && self.values.get("_claim_names").is_some_and(|names| names.get(claim).is_some())
    }

    fn name(&self, claim: &str) -> Option<&str> {
        if claim == EMAIL && self.is_email_verified() == Some(false) {
            return None;
        }
        self.get(claim)?.as_str().filter(|name| !name.trim().is_empty())
    }

    fn groups(&self, claim: &str) -> Vec<String> {
        // At many providers, people can enter any address.
        if claim == EMAIL && self.is_email_verified() != Some(true) {
            return Vec::new();
        }

        match self.get(claim) {
            Some(Value::String(group)) => vec![group.clone()],
            Some(Value::Array(groups)) => groups.iter().filter_map(Value::as_str).map(String::from).collect(),
            Some(Value::Object(groups)) => groups
                .iter()
                .filter(|(_, details)| details.is_object())
                .map(|(name, _)| name.clone())
                .collect(),
            _ => Vec::new(),
        }
    }

    fn is_email_verified(&self) -> Option<bool> {
        self.values.get(EMAIL_VERIFIED)?.as_bool()
    }

    /// The whole name comes first, because it may be a URL with dots.
    fn get(&self, claim: &str) -> Option<&Value> {
        self.values.get(claim).or_else(|| {
            let (first, rest) = claim.split_once('.')?;
            rest.split('.').try_fold(self.values.get(first)?, |value, key| value.get(key))
        })
    }
}
