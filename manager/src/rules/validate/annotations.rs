//! Checks names and labels of objects.

use proto::model::{Annotations, NameRule};

use super::limits;
use crate::error::Error;

pub fn service_name(field: &str, name: &str) -> Result<(), Error> {
    check_name(field, name, NameRule::SERVICE)
}

pub fn object_name(field: &str, name: &str) -> Result<(), Error> {
    check_name(field, name, NameRule::OBJECT)
}

/// Checks the name of a secret or config.
pub fn data_name(field: &str, name: &str) -> Result<(), Error> {
    check_name(field, name, NameRule::DATA)
}

fn check_name(field: &str, name: &str, rule: NameRule) -> Result<(), Error> {
    rule.check(name).map_err(|remedy| Error::invalid(field, name, remedy))
}

pub fn labels(field: &str, annotations: &Annotations) -> Result<(), Error> {
    let field = format_args!("{field}.labels");
    if annotations.labels.contains_key("") {
        return Err(Error::invalid(field, "", "a label needs a name"));
    }
    limits::map(field, &annotations.labels)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_letters_and_digits_with_marks_between() {
        for name in ["a", "my-web", "My_Web2", &"x".repeat(63)] {
            service_name("name", name).unwrap();
        }
        object_name("name", "net.v1").unwrap();
        for name in ["", "-a", "a-", "a b", "a.b", "ä", "a/b", "a\n", &"x".repeat(64)] {
            service_name("name", name).unwrap_err();
        }
        for name in ["", ".a", "a.", "a/b", &"x".repeat(64)] {
            object_name("name", name).unwrap_err();
        }
    }

    #[test]
    fn the_refusal_says_what_is_allowed() {
        assert_eq!(
            service_name("name", "a b").unwrap_err().to_string(),
            "name has the value \"a b\": only letters, digits and, between them, - _ are allowed",
        );
    }
}
