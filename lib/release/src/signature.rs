//! Verifies the signature of an index, in minisign's format.

use std::fmt;
use std::str::FromStr;

use crate::key::{Key, KeyId};
use crate::{INDEX, SIGNATURE};

/// It prints as its file.
#[derive(Clone)]
pub struct Signature {
    text: String,
    key_id: KeyId,
    parsed: minisign_verify::Signature,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignatureError {
    #[error("{SIGNATURE} is not a signature of minisign: download or copy it again")]
    Malformed,
    #[error("the release is signed with the key {0}, which is not trusted")]
    ForeignKey(KeyId),
    #[error("{INDEX} does not match its signature, so it was changed: get the release again from its maker")]
    Changed,
}

impl Signature {
    /// Returns the key that has signed `index`, the text of `SHA256SUMS`.
    pub fn verify<'k>(&self, index: &str, trusted: &'k [Key]) -> Result<&'k Key, SignatureError> {
        let signed = as_written(index);

        let mut candidates = trusted.iter().filter(|key| key.id() == self.key_id).peekable();
        candidates.peek().ok_or(SignatureError::ForeignKey(self.key_id))?;
        candidates
            .find(|key| key.public.verify(signed.as_bytes(), &self.parsed, false).is_ok())
            .ok_or(SignatureError::Changed)
    }

    pub fn key_id(&self) -> KeyId {
        self.key_id
    }
}

impl FromStr for Signature {
    type Err = SignatureError;

    fn from_str(text: &str) -> Result<Self, SignatureError> {
        let text = as_written(text);
        let parsed = minisign_verify::Signature::decode(&text).ok();
        let key_id = text.lines().nth(1).and_then(KeyId::within);

        match parsed.zip(key_id) {
            Some((parsed, key_id)) if text.len() <= Key::MAX_FILE_BYTES => Ok(Self { text, key_id, parsed }),
            _ => Err(SignatureError::Malformed),
        }
    }
}

impl fmt::Display for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Undoes what editors and the clipboard do to white space. Neither `sha256sum` nor minisign writes an empty line, or a
/// space at the end of one.
fn as_written(text: &str) -> String {
    let lines = text.lines().map(str::trim_ascii_end).filter(|line| !line.is_empty());
    lines.flat_map(|line| [line, "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{INDEX, KEY, OTHER_KEY, SIGNATURE};

    fn verify(index: &str, signature: &str, keys: &[&str]) -> Result<String, SignatureError> {
        let keys = Vec::from_iter(keys.iter().map(|key| key.parse().unwrap()));
        signature.parse::<Signature>()?.verify(index, &keys).map(Key::to_string)
    }

    #[test]
    fn the_signer_is_found_among_the_trusted_keys() {
        let edits: [fn(&str) -> String; 3] = [
            str::to_owned,
            |text| text.trim_end().into(),
            |text| format!("\n{}", text.replace('\n', " \n\t\n")),
        ];

        for edit in edits {
            assert_eq!(verify(&edit(INDEX), &edit(SIGNATURE), &[OTHER_KEY, KEY]).unwrap(), KEY);
        }
    }

    #[test]
    fn a_foreign_key_and_a_change_are_told_apart() {
        assert!(matches!(verify(INDEX, SIGNATURE, &[OTHER_KEY]), Err(SignatureError::ForeignKey(_))));
        assert!(matches!(verify(INDEX, SIGNATURE, &[]), Err(SignatureError::ForeignKey(_))));

        let changed = Err(SignatureError::Changed);
        assert_eq!(verify(&INDEX.replace("0.5.0", "0.6.0"), SIGNATURE, &[KEY]), changed);
        assert_eq!(verify(INDEX, &SIGNATURE.replace("0.5.0", "0.6.0"), &[KEY]), changed);
        assert_eq!(verify(INDEX, &SIGNATURE[..100], &[KEY]), Err(SignatureError::Malformed));
    }

    #[test]
    fn a_key_with_the_signers_id_does_not_stand_in_for_it() {
        let namesake = format!("{}{}", &KEY[..16], &OTHER_KEY[16..]);

        assert_eq!(verify(INDEX, SIGNATURE, &[&namesake]), Err(SignatureError::Changed));
        assert_eq!(verify(INDEX, SIGNATURE, &[&namesake, KEY]).unwrap(), KEY);
    }
}
