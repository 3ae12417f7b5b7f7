//! Checks names and labels of objects.

use proto::model::Annotations;

use super::limits;
use crate::error::Error;

/// The longest label in DNS (RFC 1035, section 2.3.4).
const MAX_NAME_LENGTH: usize = 63;
/// Docker's limit.
const MAX_DATA_NAME_LENGTH: usize = 64;

/// Services are looked up by name in DNS, so their names follow the rules of DNS labels.
pub fn service_name(field: &str, name: &str) -> Result<(), Error> {
    check_name(field, name, "-_", MAX_NAME_LENGTH)
}

pub fn object_name(field: &str, name: &str) -> Result<(), Error> {
    check_name(field, name, "-_.", MAX_NAME_LENGTH)
}

/// Checks the name of a secret or config.
pub fn data_name(field: &str, name: &str) -> Result<(), Error> {
    check_name(field, name, "-_.", MAX_DATA_NAME_LENGTH)
}

/// `marks` are the characters that may stand between letters and digits.
fn check_name(field: &str, name: &str, marks: &str, max_length: usize) -> Result<(), Error> {
    let invalid = |remedy: String| Err(Error::invalid(field, name, remedy));
    if name.is_empty() {
        return invalid("a name is needed".into());
    }
    if name.len() > max_length {
        return invalid(format!("at most {max_length} characters are allowed"));
    }
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || marks.contains(c);
    let has_mark_at_end = name.starts_with(|c| marks.contains(c)) || name.ends_with(|c| marks.contains(c));
    if name.chars().all(is_allowed) && !has_mark_at_end {
        return Ok(());
    }
    let marks: Vec<_> = marks.chars().map(String::from).collect();
    invalid(format!("only letters, digits and, between them, {} are allowed", marks.join(" ")))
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
