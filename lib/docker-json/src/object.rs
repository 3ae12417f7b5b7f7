//! One object of a request, whose errors name the path of the field.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid {field}: {reason}")]
pub struct Error {
    pub(super) field: String,
    pub(super) reason: String,
}

/// An object that is missing has no members.
#[derive(Debug, Clone)]
pub struct Object<'a> {
    path: String,
    members: Option<&'a Map<String, Value>>,
}

impl<'a> Object<'a> {
    pub fn new(json: &'a Value) -> Result<Self, Error> {
        Self::at(String::new(), Some(json))
    }

    fn at(path: String, json: Option<&'a Value>) -> Result<Self, Error> {
        match json {
            None | Some(Value::Null) => Ok(Self { path, members: None }),
            Some(Value::Object(members)) => Ok(Self { path, members: Some(members) }),
            Some(_) => {
                let field = if path.is_empty() { "request".to_owned() } else { path };
                Err(Error { field, reason: "expected an object".to_owned() })
            }
        }
    }

    pub fn is_present(&self) -> bool {
        self.members.is_some()
    }

    /// The value of a field, or the default of its type.
    pub fn get<T: DeserializeOwned + Default>(&self, name: &str) -> Result<T, Error> {
        Ok(self.optional(name)?.unwrap_or_default())
    }

    pub fn optional<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, Error> {
        self.member(name)?
            .map(T::deserialize)
            .transpose()
            .map_err(|error| self.error(name, error.to_string()))
    }

    pub fn object(&self, name: &str) -> Result<Self, Error> {
        Self::at(self.path_of(name), self.member(name)?)
    }

    /// Reads a nested object, if there is one.
    pub fn nested<T>(
        &self,
        name: &str,
        read: impl FnOnce(&Self) -> Result<T, Error>,
    ) -> Result<Option<T>, Error> {
        Some(self.object(name)?).filter(Self::is_present).map(|object| read(&object)).transpose()
    }

    /// Reads a list of objects.
    pub fn each<T>(
        &self,
        name: &str,
        mut read: impl FnMut(&Self) -> Result<T, Error>,
    ) -> Result<Vec<T>, Error> {
        let Some(list) = self.member(name)? else { return Ok(Vec::new()) };
        let items = list.as_array().ok_or_else(|| self.error(name, "expected a list"))?;
        let item = |(i, item)| read(&Self::at(format!("{}[{i}]", self.path_of(name)), Some(item))?);
        items.iter().enumerate().map(item).collect()
    }

    /// Reads base 64 in either alphabet, with or without padding and line breaks. An error has no part of the value.
    pub fn bytes(&self, name: &str) -> Result<Vec<u8>, Error> {
        let Some(value) = self.member(name)? else { return Ok(Vec::new()) };
        let decoded = value.as_str().and_then(|text| {
            let digits = text.replace(['\r', '\n'], "");
            let digits = digits.trim_end_matches('=');
            STANDARD_NO_PAD.decode(digits).or_else(|_| URL_SAFE_NO_PAD.decode(digits)).ok()
        });
        decoded.ok_or_else(|| self.error(name, "expected a text in base 64"))
    }

    /// Reads a number of nanoseconds.
    pub fn duration(&self, name: &str) -> Result<Option<prost_types::Duration>, Error> {
        let Some(nanos) = self.optional::<i64>(name)? else { return Ok(None) };
        let nanos = u64::try_from(nanos).map_err(|_| self.error(name, "expected nanoseconds, 0 or more"))?;
        Ok(std::time::Duration::from_nanos(nanos).try_into().ok())
    }

    /// The number that the protocol has for one of these words; none for an empty word.
    pub fn choice<E: Copy + Into<i32>>(
        &self,
        name: &str,
        choices: &[(&str, E)],
    ) -> Result<Option<i32>, Error> {
        let given: String = self.get(name)?;
        match choices.iter().find(|(word, _)| word.eq_ignore_ascii_case(&given)) {
            Some((_, value)) => Ok(Some((*value).into())),
            None if given.is_empty() => Ok(None),
            None => {
                let words = Vec::from_iter(choices.iter().map(|(word, _)| *word)).join(", ");
                Err(self.error(name, format!("{given:?} is not one of {words}")))
            }
        }
    }

    /// Fails if one of these fields has a value that is not empty.
    pub fn refuse(&self, names: &[&str]) -> Result<(), Error> {
        for name in names {
            if self.member(name)?.is_some_and(|value| !is_empty(value)) {
                return Err(self.unsupported(name));
            }
        }
        Ok(())
    }

    pub fn unsupported(&self, name: &str) -> Error {
        self.error(name, "this version of swarmd does not support it")
    }

    /// An error of the object as a whole.
    pub fn invalid(&self, reason: &str) -> Error {
        Error { field: self.path.clone(), reason: reason.into() }
    }

    pub fn error(&self, name: &str, reason: impl Into<String>) -> Error {
        Error { field: self.path_of(name), reason: reason.into() }
    }

    fn member(&self, name: &str) -> Result<Option<&'a Value>, Error> {
        let members = self.members.into_iter().flatten();
        let mut found = members.filter(|(key, value)| key.eq_ignore_ascii_case(name) && !value.is_null());
        let Some((first, value)) = found.next() else { return Ok(None) };
        match found.find(|(_, other)| *other != value) {
            Some((second, _)) => Err(self.error(name, format!("{first} and {second} differ: send only one"))),
            None => Ok(Some(value)),
        }
    }

    fn path_of(&self, name: &str) -> String {
        if self.path.is_empty() { name.to_owned() } else { format!("{}.{name}", self.path) }
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(_) => false,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.values().all(is_empty),
    }
}
