//! Reads lists in header fields, and compares the fields' names as loosely as tasks do.

use http::{HeaderMap, HeaderName};

pub fn items<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
    separator: u8,
) -> impl DoubleEndedIterator<Item = &'a [u8]> + use<'a> {
    let values = headers.get_all(name).into_iter();
    values
        .flat_map(move |value| value.as_bytes().split(move |byte| *byte == separator))
        .map(<[u8]>::trim_ascii)
}

pub fn has_token(headers: &HeaderMap, name: &HeaderName, token: &str) -> bool {
    items(headers, name, b',').any(|item| item.eq_ignore_ascii_case(token.as_bytes()))
}

pub fn remove_if(headers: &mut HeaderMap, is_unwanted: impl Fn(&str) -> bool) {
    for name in Vec::from_iter(headers.keys().filter(|name| is_unwanted(name.as_str())).cloned()) {
        headers.remove(name);
    }
}

/// CGI, PHP and WSGI turn punctuation into underscores, so only the words of a name tell it from another.
pub fn words(name: &str) -> impl Iterator<Item = &str> {
    name.split(|c: char| !c.is_ascii_alphanumeric())
}

pub fn is_alias(one: &str, other: &str) -> bool {
    one.len() == other.len()
        && words(one).zip(words(other)).all(|(one, other)| one.eq_ignore_ascii_case(other))
}

/// A final `*` in the pattern matches any rest.
pub fn matches_pattern(name: &str, pattern: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(prefix) => name.get(..prefix.len()).is_some_and(|start| is_alias(start, prefix)),
        None => is_alias(name, pattern),
    }
}
