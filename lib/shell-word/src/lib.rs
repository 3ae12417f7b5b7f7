//! Quotes words for a POSIX shell. Common arguments stay bare, because people read the result too.

mod passwords;

pub use passwords::join_without_passwords;

/// Quotes `text` if a POSIX shell would not read it as one literal word.
pub fn quote(text: &str) -> String {
    let is_plain =
        !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "_-.,:/@=+%".contains(c));
    if is_plain { text.into() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

/// Writes a command line that shows where each word ends.
pub fn join<'a>(words: impl Iterator<Item = &'a str>) -> String {
    Vec::from_iter(words.map(quote)).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_words_that_a_shell_would_change_are_quoted() {
        let words = ["--env=A=1,b", "a b", "", "$HOME", "it's"];
        assert_eq!(join(words.into_iter()), r"--env=A=1,b 'a b' '' '$HOME' 'it'\''s'");
    }
}
