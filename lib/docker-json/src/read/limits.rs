//! Checks the size of a request before it is read.
//!
//! Three bytes of JSON, `{},`, become hundreds as a mount. So a first pass only counts, and keeps nothing but the path.

use std::fmt::{self, Write as _};

use proto::model::MAX_PORTS;
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use super::Error;

/// The most values in a request. A container that publishes 30,000 ports has fewer.
const MAX_VALUES: usize = 200_000;
/// The longest list of objects that managers take, apart from ports.
const MAX_OBJECTS: usize = 1000;

/// Errors of syntax are left to the parser, which stops at the same place.
pub fn check_limits(json: &[u8]) -> Result<(), Error> {
    let mut counter = Counter::default();
    let _ = counter.deserialize(&mut serde_json::Deserializer::from_slice(json));
    counter.refusal.map_or(Ok(()), Err)
}

#[derive(Default)]
struct Counter {
    values: usize,
    /// The path of the present value, with a dot in front.
    path: String,
    refusal: Option<Error>,
}

/// `null` counts as an object, since a list has an empty one in its place.
#[derive(PartialEq)]
enum Kind {
    Object,
    Other,
}

impl Counter {
    fn refuse<E: de::Error>(&mut self, reason: String) -> E {
        let field = self.path.strip_prefix('.').unwrap_or("request").to_owned();
        self.refusal = Some(Error { field, reason });
        E::custom("a limit is exceeded")
    }

    fn within<T>(&mut self, step: fmt::Arguments<'_>, visit: impl FnOnce(&mut Self) -> T) -> T {
        let outer = self.path.len();
        let _ = self.path.write_fmt(step);
        let result = visit(self);
        self.path.truncate(outer);
        result
    }
}

impl<'de> DeserializeSeed<'de> for &mut Counter {
    type Value = Kind;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Kind, D::Error> {
        self.values += 1;
        if self.values > MAX_VALUES {
            return Err(self.refuse(format!("a request may have at most {MAX_VALUES} values")));
        }
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut Counter {
    type Value = Kind;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Kind, A::Error> {
        let is_ports = self.path.rsplit('.').next().is_some_and(|name| name.eq_ignore_ascii_case("Ports"));
        let (limit, mut objects) = (if is_ports { MAX_PORTS } else { MAX_OBJECTS }, 0);
        for i in 0_usize.. {
            let item = self.within(format_args!("[{i}]"), |counter| items.next_element_seed(counter))?;
            let Some(kind) = item else { break };
            objects += usize::from(kind == Kind::Object);
            if objects > limit {
                return Err(self.refuse(format!("at most {limit} entries are allowed")));
            }
        }
        Ok(Kind::Other)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Kind, A::Error> {
        while let Some(name) = members.next_key::<String>()? {
            self.within(format_args!(".{name}"), |counter| members.next_value_seed(counter))?;
        }
        Ok(Kind::Object)
    }

    fn visit_unit<E>(self) -> Result<Kind, E> {
        Ok(Kind::Object)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Kind, E> {
        Ok(Kind::Other)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Kind, E> {
        Ok(Kind::Other)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Kind, E> {
        Ok(Kind::Other)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Kind, E> {
        Ok(Kind::Other)
    }

    fn visit_str<E>(self, _: &str) -> Result<Kind, E> {
        Ok(Kind::Other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(name: &str, item: &str, count: usize) -> Result<(), String> {
        let items = vec![item; count].join(",");
        let json = format!(r#"{{"A":[true,-1,1,0.5,"a"],"Spec":{{"{name}":[{items}]}}}}"#);
        check_limits(json.as_bytes()).map_err(|error| error.to_string())
    }

    #[test]
    fn the_error_names_the_list_and_its_limit() {
        for item in ["{}", "null"] {
            check("Mounts", item, 1000).unwrap();
            let refused = check("Mounts", item, 1_000_000).unwrap_err();
            assert_eq!(refused, "invalid Spec.Mounts: at most 1000 entries are allowed");
        }
        check("ports", "{}", MAX_PORTS).unwrap();
        check("Env", "\"\"", 5000).unwrap();
        let refused = check("Env", "\"\"", MAX_VALUES).unwrap_err();
        assert!(refused.starts_with("invalid Spec.Env[") && refused.ends_with("200000 values"), "{refused}");
    }
}
