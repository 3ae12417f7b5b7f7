//! Reads JSON as Go's `encoding/json` does, for the documents that Go programs exchange.
//!
//! The name of a field matches in any letter case, `null` is the same as no field, and of several members for one field the
//! last one counts, unless they are objects, which are merged. The keys of maps keep their case. Without this, an image with
//! `"user"` in place of `"User"` would run as root here and as that user in Docker.

use std::fmt;

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, IntoDeserializer, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};
use serde_json::{Error, Value};

/// The name of a field, and the fields of its object or of the objects in its list.
pub(crate) struct Field(pub &'static str, pub &'static [Field]);

/// Unlike [`Value`], it keeps repeated members and their order.
enum Json {
    Scalar(Value),
    List(Vec<Json>),
    Object(Vec<(String, Json)>),
}

pub(crate) fn from_slice<T: DeserializeOwned>(text: &[u8]) -> Result<T, Error> {
    T::deserialize(serde_json::from_slice::<Json>(text)?)
}

/// Reads a document whole, with `fields` in the spelling that is given here.
pub(crate) fn respell(text: &[u8], fields: &[Field]) -> Result<Value, Error> {
    Ok(serde_json::from_slice::<Json>(text)?.respell(fields))
}

impl Json {
    fn respell(self, fields: &[Field]) -> Value {
        match self {
            Self::Scalar(value) => value,
            Self::List(items) => items.into_iter().map(|item| item.respell(fields)).collect(),
            Self::Object(members) => {
                let names = Vec::from_iter(fields.iter().map(|field| field.0));
                let member = |(name, json): (String, Self)| {
                    let inner = fields.iter().find(|field| field.0 == name).map(|field| field.1);
                    (name, json.respell(inner.unwrap_or_default()))
                };
                match_fields(members, &names).into_iter().map(member).collect()
            }
        }
    }
}

/// Leaves at most one member for each field, under the field's name. Other members stay as they are.
fn match_fields(members: Vec<(String, Json)>, fields: &[&str]) -> Vec<(String, Json)> {
    let (mut values, mut matched) = (Vec::from_iter(fields.iter().map(|_| None)), Vec::new());
    for (key, json) in members {
        let Some(index) = fields.iter().position(|field| is_same_name(field, &key)) else {
            matched.push((key, json));
            continue;
        };
        match (&mut values[index], json) {
            (_, Json::Scalar(Value::Null)) => {}
            (Some(Json::Object(earlier)), Json::Object(later)) => earlier.extend(later),
            (value, json) => *value = Some(json),
        }
    }
    matched.extend(fields.iter().zip(values).filter_map(|(field, json)| Some(((*field).to_owned(), json?))));
    matched
}

/// Go folds case by Unicode's rules, in which the long s and the Kelvin sign are forms of ASCII letters.
fn is_same_name(field: &str, key: &str) -> bool {
    let fold = |letter: char| match letter {
        '\u{17f}' => 's',
        '\u{212a}' => 'k',
        other => other.to_ascii_lowercase(),
    };
    field.chars().map(fold).eq(key.chars().map(fold))
}

impl<'de> Deserializer<'de> for Json {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Self::Scalar(value) => value.deserialize_any(visitor),
            Self::List(items) => SeqDeserializer::new(items.into_iter()).deserialize_any(visitor),
            Self::Object(members) => MapDeserializer::new(members.into_iter()).deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Self::Scalar(Value::Null) => visitor.visit_none(),
            json => visitor.visit_some(json),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self {
            Self::Object(members) => Self::Object(match_fields(members, fields)).deserialize_any(visitor),
            json => json.deserialize_any(visitor),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.respell(&[]).deserialize_enum(name, variants, visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple
        tuple_struct map identifier ignored_any
    }
}

impl IntoDeserializer<'_, Error> for Json {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(JsonVisitor)
    }
}

struct JsonVisitor;

macro_rules! scalars {
    ($($visit:ident($kind:ty)),+) => {
        $(fn $visit<E>(self, value: $kind) -> Result<Json, E> {
            Ok(Json::Scalar(value.into()))
        })+
    };
}

impl<'de> Visitor<'de> for JsonVisitor {
    type Value = Json;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON")
    }

    scalars!(visit_bool(bool), visit_i64(i64), visit_u64(u64), visit_f64(f64), visit_str(&str));

    fn visit_unit<E>(self) -> Result<Json, E> {
        Ok(Json::Scalar(Value::Null))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Json, A::Error> {
        std::iter::from_fn(|| list.next_element().transpose()).collect::<Result<_, _>>().map(Json::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Json, A::Error> {
        std::iter::from_fn(|| object.next_entry().transpose()).collect::<Result<_, _>>().map(Json::Object)
    }
}

/// A document without fields is read as `serde_json` reads it, and one that was respelled does not change again.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) const DOCUMENTS: fuzz_target::Target = fuzz_target::Target {
    name: "go-json",
    seeds: || fuzz_target::texts(&[r#"{"a":{"B":[1,-2,null]},"A":{"b":true,"c":"d"}}"#]),
    check: |input| {
        const FIELDS: &[Field] = &[Field("a", &[Field("b", &[])])];
        let plain: Value = serde_json::from_slice(input).ok()?;
        assert_eq!(from_slice::<Value>(input).ok(), Some(plain));
        let respelled = respell(input, FIELDS).ok()?;
        let again = Json::deserialize(&respelled).ok().map(|json| json.respell(FIELDS));
        assert_eq!(again, Some(respelled));
        Some(())
    },
};

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::json;

    use super::*;

    #[derive(Debug, Default, PartialEq, Deserialize)]
    #[serde(rename_all = "PascalCase", default)]
    struct Settings {
        user: String,
        labels: BTreeMap<String, u8>,
        parts: Option<Vec<Settings>>,
    }

    #[test]
    fn fields_match_as_in_go() {
        let read = |text: &str| from_slice::<Settings>(text.as_bytes()).unwrap();
        for text in [
            r#"{"user":"a"}"#,
            r#"{"user":"b","USER":"a"}"#,
            r#"{"User":"a","user":null}"#,
            r#"{"uſer":"a"}"#,
        ] {
            assert_eq!(read(text).user, "a", "{text}");
        }
        let nested = read(r#"{"PARTS":[{"labels":{"k":1},"Labels":{"K":2},"other":[]}]}"#).parts.unwrap();
        assert_eq!(nested[0].labels, [("K".into(), 2), ("k".into(), 1)].into());
        assert!(from_slice::<Settings>(br#"{"user":1}"#).is_err());
    }

    #[test]
    fn only_fields_are_respelled() {
        const FIELDS: &[Field] = &[Field("config", &[Field("Labels", &[])])];
        let respelled = respell(br#"{"Config":{"labels":{"labels":"a"}},"Other":1}"#, FIELDS).unwrap();
        assert_eq!(respelled, json!({ "config": { "Labels": { "labels": "a" } }, "Other": 1 }));
    }
}
