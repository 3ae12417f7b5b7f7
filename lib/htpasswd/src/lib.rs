//! Reads htpasswd files as Apache, nginx and Traefik accept them, and checks passwords against them.
//!
//! Invariant: an error never quotes the file, in which a password may stand by mistake.

#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod hash;
mod md5_crypt;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub use self::hash::{Hash, HashError};

const QUOTES: [char; 2] = ['"', '\''];

/// The users of a file. There is at least one.
#[derive(Debug, PartialEq, Eq)]
pub struct Users(BTreeMap<String, Hash>);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Encoding(String),
    #[error("it has no users: add one with `htpasswd -B FILE USER`")]
    Empty,
    #[error("line {line} is not of the form USER:HASH: create it with `htpasswd -nB USER`")]
    Syntax { line: usize },
    #[error("line {line} begins with a key such as `USERS=` or `users:`; remove it, and keep only USER:HASH")]
    Key { line: usize },
    #[error("line {line} has {problem}: replace it with the output of `htpasswd -nB USER`")]
    Hash { line: usize, problem: HashError },
    /// Apache would use the first line, and Traefik the last.
    #[error("line {line} repeats a user with another hash: remove the outdated line")]
    Duplicate { line: usize },
}

impl Users {
    pub fn parse(file: &[u8]) -> Result<Self, Error> {
        let text = text_encoding::decode(file).map_err(Error::Encoding)?;

        let mut users = Self(BTreeMap::new());
        for (line, content) in (1..).zip(text.lines()) {
            for entry in entries(content) {
                users.add(line, entry)?;
            }
        }

        if users.0.is_empty() { Err(Error::Empty) } else { Ok(users) }
    }

    /// The names and their hashes, in alphabetical order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Hash)> {
        self.0.iter().map(|(name, hash)| (name.as_str(), hash))
    }

    fn add(&mut self, line: usize, entry: &str) -> Result<(), Error> {
        // A third field is a comment.
        let mut fields = entry.split(':').map(trimmed);
        let name =
            fields.next().map(unquoted).filter(|name| !name.is_empty()).ok_or(Error::Syntax { line })?;
        let hash = fields.next().ok_or(Error::Syntax { line })?;

        // A name in Base64 may end with equals signs.
        if name.trim_end_matches('=').contains('=') {
            return Err(Error::Key { line });
        }

        let hash = parse_hash(hash).map_err(|problem| {
            let is_key =
                name.to_ascii_lowercase().ends_with("users") || fields.any(|it| parse_hash(it).is_ok());
            if is_key { Error::Key { line } } else { Error::Hash { line, problem } }
        })?;

        match self.0.insert(name.into(), hash.clone()) {
            Some(earlier) if earlier != hash => Err(Error::Duplicate { line }),
            _ => Ok(()),
        }
    }
}

/// A line that was copied from a label of Traefik has several users, with a comma after each hash.
fn entries(line: &str) -> Vec<&str> {
    let line = trimmed(line);
    if line.is_empty() || line.starts_with('#') {
        return Vec::new();
    }

    let line = without_list_marks(without_comment(line));
    let is_list = line.split(':').nth(1).is_some_and(|hash| hash.contains(','));
    if is_list { line.split_terminator(',').collect() } else { vec![line] }
}

/// A comment begins after white space, but not within the name.
fn without_comment(line: &str) -> &str {
    let name_end = line.find(':').unwrap_or(line.len());
    let mut signs = line.match_indices('#').map(|(offset, _)| &line[..offset]);
    signs.find(|before| before.len() > name_end && before.ends_with([' ', '\t'])).map_or(line, trimmed)
}

/// Removes the dash or the brackets of a list in YAML.
fn without_list_marks(line: &str) -> &str {
    let item = line.strip_prefix('-').filter(|rest| rest.starts_with([' ', '\t']));
    item.or_else(|| line.strip_prefix('[')?.strip_suffix(']')).map_or(line, trimmed)
}

/// The closing quote follows either the name or a hash.
fn unquoted(name: &str) -> &str {
    if name.starts_with(QUOTES) { trimmed(name.trim_matches(QUOTES)) } else { name }
}

fn parse_hash(field: &str) -> Result<Hash, HashError> {
    field.trim_matches(QUOTES).parse()
}

/// Concatenated files have byte order marks in the middle.
fn trimmed(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}')
}
