//! Makes text from users, images and other machines fit to be shown to people.
//!
//! A label or an error may contain line breaks, which would forge lines of the output, and escape sequences, which a
//! terminal would execute. They are shown as in Rust's strings: `\n`, `\u{1b}`. Backslashes stay as they are, so
//! escaping a text twice changes nothing. Output for programs must be exact, and is not escaped.

use std::borrow::Cow;
use std::fmt::Write as _;

/// The longest message. gRPC sends it in a header, with up to three characters for a byte, and clients take 8 KiB.
const MAX_MESSAGE_BYTES: usize = 2400;

/// Escapes text that must stay on one line.
pub fn line(text: &str) -> Cow<'_, str> {
    escape(text, &['\t'])
}

/// Escapes text whose line breaks are meant.
pub fn lines(text: &str) -> Cow<'_, str> {
    escape(text, &['\t', '\n'])
}

/// Escapes the value of a table, in which a tab would shift the columns.
pub fn cell(text: &str) -> Cow<'_, str> {
    escape(text, &[])
}

/// Escapes the characters that JSON allows in strings, but a terminal would execute. The JSON keeps its meaning.
pub fn json(text: &str) -> Cow<'_, str> {
    replace(text, &['\t', '\n'], |escaped, c| _ = write!(escaped, "\\u{:04x}", u32::from(c)))
}

/// Leaves out the middle of a long message, which repeats a long input. The beginning says what is wrong, and the end
/// what to do.
pub fn abridged(message: &str) -> Cow<'_, str> {
    abridged_to(message, MAX_MESSAGE_BYTES)
}

pub fn abridged_to(message: &str, max_bytes: usize) -> Cow<'_, str> {
    if message.len() <= max_bytes {
        return message.into();
    }
    let kept = max_bytes / 3;
    let (start, end) = (message.floor_char_boundary(kept), message.floor_char_boundary(message.len() - kept));
    format!("{}… ({} bytes left out) …{}", &message[..start], end - start, &message[end..]).into()
}

fn escape<'a>(text: &'a str, kept: &[char]) -> Cow<'a, str> {
    replace(text, kept, |escaped, c| escaped.extend(c.escape_default()))
}

fn replace<'a>(text: &'a str, kept: &[char], write: fn(&mut String, char)) -> Cow<'a, str> {
    let is_escaped = |c: char| controls_display(c) && !kept.contains(&c);
    if !text.contains(is_escaped) {
        return text.into();
    }
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if is_escaped(c) { write(&mut escaped, c) } else { escaped.push(c) }
    }
    escaped.into()
}

/// Control characters, Unicode's separators of lines, and the characters that reorder text (UAX #9).
fn controls_display(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn line_breaks_and_escape_sequences_become_visible() {
        let text = "é\t\\a\r\nFORGED\x1b[2J\u{9b}\u{202e}";
        assert_eq!(cell(text), r"é\t\a\r\nFORGED\u{1b}[2J\u{9b}\u{202e}");
        assert_eq!([line("a\t\n"), lines("a\t\n\x07")], ["a\t\\n", "a\t\n\\u{7}"]);
        assert_eq!(json("[\n\"\u{9b}\x7f\"]"), "[\n\"\\u009b\\u007f\"]");
    }

    #[test]
    fn a_long_message_keeps_the_field_and_the_remedy() {
        let message = format!("env has the value \"{}\": a name is needed", "€".repeat(1 << 20));
        let short = abridged(&message);
        assert!(short.len() <= MAX_MESSAGE_BYTES && short.contains(" bytes left out"), "{short}");
        assert!(short.starts_with("env has the value \"€") && short.ends_with("€\": a name is needed"));
        assert_eq!(abridged(&short), short);
    }

    proptest! {
        #[test]
        fn escaping_leaves_nothing_to_escape(text in any::<Vec<char>>().prop_map(String::from_iter)) {
            let escaped = cell(&text);
            prop_assert!(!escaped.contains(controls_display));
            prop_assert_eq!(&line(&escaped), &escaped);
        }
    }
}
