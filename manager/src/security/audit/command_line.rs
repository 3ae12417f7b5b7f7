//! Writes the arguments of a command as a shell would need them, so that an entry shows where each one ends.

pub(crate) fn join<'a>(words: impl Iterator<Item = &'a str>) -> String {
    Vec::from_iter(words.map(quoted)).join(" ")
}

fn quoted(word: &str) -> String {
    let is_plain =
        !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "_-.,:/@=+%".contains(c));
    if is_plain { word.into() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
