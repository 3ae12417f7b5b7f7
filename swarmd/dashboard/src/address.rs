//! The address of a view. It holds the view's whole state, so that it can be bookmarked and shared.

use std::collections::BTreeMap;
use std::fmt;

use http::Uri;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Address {
    segments: Vec<String>,
    parameters: BTreeMap<String, String>,
}

impl Address {
    pub fn new(segments: &[&str]) -> Self {
        Self { segments: segments.iter().map(|segment| (*segment).into()).collect(), ..Self::default() }
    }

    /// Returns the first segment, such as `view`, and the address after it.
    pub fn parse(uri: &Uri) -> (String, Self) {
        let segments = uri.path().split('/').filter(|segment| !segment.is_empty());
        let mut segments =
            segments.map(|segment| percent_decode_str(segment).decode_utf8_lossy().into_owned());
        let parameters =
            form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes()).into_owned().collect();
        (segments.next().unwrap_or_default(), Self { segments: segments.collect(), parameters })
    }

    pub fn segments(&self) -> Vec<&str> {
        self.segments.iter().map(String::as_str).collect()
    }

    /// A missing parameter is empty.
    pub fn get(&self, name: &str) -> &str {
        self.parameters.get(name).map_or("", |value| value.trim())
    }

    /// An empty value removes the parameter.
    #[must_use]
    pub fn with(&self, name: &str, value: &str) -> Self {
        let mut changed = self.clone();
        changed.parameters.insert(name.into(), value.into());
        changed.parameters.retain(|_, value| !value.is_empty());
        changed
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path =
            Vec::from_iter(self.segments.iter().map(|it| utf8_percent_encode(it, ESCAPED).to_string()))
                .join("/");
        let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(&self.parameters).finish();
        write!(f, "/{path}{}{query}", if query.is_empty() { "" } else { "?" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn any_name_and_search_survive_a_link(name in ".+", search in ".*") {
            let address = Address::new(&["stacks", &name]).with("q", &search);
            assert_eq!(Address::parse(&format!("/view{address}").parse().unwrap()), ("view".into(), address));
        }
    }
}
