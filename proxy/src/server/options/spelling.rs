//! Decides whether some server could read a path as lying below a prefix that it does not match.
//!
//! Servers decode once or twice, merge slashes, split at backslashes, drop parameters and ignore case, in any
//! combination. The answer errs on the side of yes.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;

/// A path that still changes after so many rounds of decoding could mean anything.
const MAX_DECODINGS: usize = 4;

/// `prefix` is the path of a route that the request has not reached.
pub fn evades(path: &str, prefix: &str) -> bool {
    let Some(decoded) = fully_decoded(path) else { return true };
    if has_parent_segment(&decoded) {
        return true;
    }

    // If the path plainly lies below the prefix, a longer route has made an exception for it.
    !is_below(path, prefix) && resembles(&decoded, prefix)
}

/// Returns whether some server could find a `..` segment in the path.
pub fn may_traverse(path: &str) -> bool {
    fully_decoded(path).is_none_or(|decoded| has_parent_segment(&decoded))
}

/// Compares whole segments, byte for byte. A path also lies below itself.
pub fn is_below(path: &str, prefix: &str) -> bool {
    path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn fully_decoded(path: &str) -> Option<Cow<'_, str>> {
    let mut path = Cow::from(path);
    for _ in 0..=MAX_DECODINGS {
        match percent_decode_str(&path).decode_utf8_lossy() {
            Cow::Owned(decoded) => path = decoded.into(),
            Cow::Borrowed(_) => return Some(path),
        }
    }
    None
}

fn has_parent_segment(path: &str) -> bool {
    segments(path).any(|segment| name(segment) == "..")
}

fn resembles(path: &str, prefix: &str) -> bool {
    let mut expected = segments(prefix).map(stem).filter(|stem| !stem.is_empty()).peekable();
    let mut may_be_parameter = false;

    for segment in segments(path) {
        let found = stem(segment);
        let is_match = expected.next_if(|wanted| equals_ignoring_case(found, wanted)).is_some();
        if !(is_match || found.is_empty() || may_be_parameter) {
            break;
        }
        // Servers disagree on whether an encoded slash or a backslash ends a parameter.
        may_be_parameter |= segment.contains(';');
    }
    expected.peek().is_none()
}

fn segments(path: &str) -> impl Iterator<Item = &str> {
    path.split(['/', '\\'])
}

/// Returns a segment without its padding, and without all that follows a character at which servers cut it.
fn name(segment: &str) -> &str {
    segment.split([';', '?', '#', '\0']).next().unwrap_or_default().trim_matches(is_padding)
}

fn stem(segment: &str) -> &str {
    name(segment).trim_end_matches(|c| c == '.' || is_padding(c))
}

/// The replacement character stands for bytes such as 0xA0, which is a space in Latin-1.
fn is_padding(c: char) -> bool {
    c.is_whitespace() || c.is_control() || matches!(c, '\u{feff}' | char::REPLACEMENT_CHARACTER)
}

/// Outside ASCII, a few letters such as `ı` and `ſ` also have an ASCII letter as their other case.
fn equals_ignoring_case(one: &str, other: &str) -> bool {
    let folded = |c: char| c.to_uppercase().flat_map(char::to_lowercase).next();
    one.chars().map(folded).eq(other.chars().map(folded))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_spellings_of_the_prefix_are_recognised() {
        for path in [
            "//app/admin",
            "/app//admin/users",
            "/app%2Fadmin",
            "/app/admin%2fusers",
            "/app/%61dmin",
            "/app/%2561dmin",
            "/app/%252525252561dmin",
            "/app\\admin",
            "/APP/Admin",
            "/app/adm%C4%B1n",
            "/app;a=1/admin;b",
            "/;a%2fb/app/admin",
            "/app/admin.",
            "/app/admin%20",
            "/app/admin%a0",
            "/app/admin%00.png",
            "/app/admin%3f",
            "/open/%252e%252e/app/admin",
            "/app/admin/open/..%20/users",
        ] {
            assert!(evades(path, "/app/admin"), "{path}");
        }
    }

    #[test]
    fn other_paths_may_be_spelled_in_any_way() {
        for path in [
            "/",
            "/app",
            "/app/administrator",
            "/docs/app/admin",
            "/App//a%2Fb;c",
            "/100%",
            "/app/admin/open",
        ] {
            assert!(!evades(path, "/app/admin"), "{path}");
        }
        assert!(!evades("/open/a%2Fb", ""));
    }
}
