//! Splits a command line into words, as Compose does. No shell runs it.

use serde_json::Value as Json;

/// Compose ends the command at the first operator of a shell. A warning says so, since the user expects otherwise.
pub(crate) fn words(line: &str, warnings: &mut Vec<String>) -> Result<Json, String> {
    let (mut words, mut word) = (Vec::new(), None::<String>);
    // The character that ends the quote, or the `$(…)` or backticks, which stay in the word.
    let mut closing = None;
    let mut chars = line.chars();
    while let Some(c) = chars.next() {
        match (c, closing) {
            ('\\', _) if closing != Some('\'') => word.get_or_insert_default().push(match chars.next() {
                Some('n') => '\n',
                Some('t') => '\t',
                Some(other) => other,
                None => return Err("the command ends with a backslash".into()),
            }),
            ('\'' | '"', None) => {
                closing = Some(c);
                word.get_or_insert_default();
            }
            ('\'' | '"', _) if closing == Some(c) => closing = None,
            (' ' | '\t' | '\r' | '\n', None) => words.extend(word.take()),
            (';' | '&' | '|' | '<' | '>', None) => {
                // The 2 of `2>file`.
                word.take_if(|word| c == '>' && word.starts_with(|c: char| c.is_ascii_digit()));
                warnings
                    .push(format!("the command ends before {c:?}, because no shell runs it; use sh -c '…'"));
                break;
            }
            _ => {
                closing = match (c, closing) {
                    ('`', None) => Some('`'),
                    ('(', None) if word.as_ref().is_some_and(|word| word.ends_with('$')) => Some(')'),
                    ('(' | ')', None) => return Err(format!("{c:?} needs quotes in a command")),
                    _ => closing.filter(|closing| *closing != c),
                };
                word.get_or_insert_default().push(c);
            }
        }
    }
    match closing {
        Some(closing) => Err(format!("the command lacks a closing {closing}")),
        None => Ok(words.into_iter().chain(word).collect()),
    }
}
