//! Recognises an encrypted file, and its format.

use std::collections::BTreeSet;
use std::path::Path;

/// Each encrypted value begins with this, and so does the checksum of each file.
const ENCRYPTED: &str = "ENC[AES256_GCM,";
const AGE_RECIPIENT: &str = "age1";
const AGE_RECIPIENT_LENGTH: usize = 62;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Dotenv,
    Yaml,
    Json,
    Ini,
    /// Any other file, which is encrypted as a whole.
    Binary,
}

#[derive(Clone, Debug)]
pub struct Encrypted {
    pub(crate) text: String,
    pub format: Format,
}

impl Format {
    /// The name that sops has for it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Dotenv => "dotenv",
            Self::Yaml => "yaml",
            Self::Json => "json",
            Self::Ini => "ini",
            Self::Binary => "binary",
        }
    }
}

impl Encrypted {
    /// Returns `None` for any other file. `name` only tells a JSON file with the one key `data` from a binary file.
    pub fn recognize(name: &Path, content: &[u8]) -> Option<Self> {
        let text = text_encoding::decode(content).ok().filter(|text| text.contains(ENCRYPTED))?;
        let has_line = |wanted: &str| text.lines().any(|line| line.trim_end() == wanted);
        let has_checksum = |key: &str, separator: char| {
            let mut pairs = text.lines().filter_map(|line| line.split_once(separator));
            pairs.any(|(own, value)| own.trim() == key && value.contains(ENCRYPTED))
        };

        let format = if text.trim_start().starts_with('{') {
            json_format(name, &text)?
        } else if has_checksum("sops_mac", '=') {
            Format::Dotenv
        } else if has_line("[sops]") && has_checksum("mac", '=') {
            Format::Ini
        } else if has_line("sops:") && has_checksum("mac", ':') {
            Format::Yaml
        } else {
            return None;
        };
        Some(Self { text, format })
    }

    /// The variables of a dotenv file that were left in the clear, with their values as they are written.
    pub fn plain_variables(&self) -> impl Iterator<Item = (&str, &str)> {
        let lines = self.text.lines().filter(|_| self.format == Format::Dotenv);
        lines.filter_map(|line| line.split_once('=')).filter(|(_, value)| !value.starts_with(ENCRYPTED))
    }

    /// The public keys for which the file is encrypted with age.
    pub(crate) fn recipients(&self) -> Vec<String> {
        let words = self.text.split(|c: char| !c.is_ascii_alphanumeric());
        let keys = words.filter(|word| word.starts_with(AGE_RECIPIENT) && word.len() == AGE_RECIPIENT_LENGTH);
        BTreeSet::from_iter(keys).into_iter().map(String::from).collect()
    }
}

fn json_format(name: &Path, text: &str) -> Option<Format> {
    let document: serde_json::Value = serde_json::from_str(text).ok()?;
    document["sops"]["mac"].as_str().filter(|checksum| checksum.starts_with(ENCRYPTED))?;

    let is_wrapper = document.as_object()?.len() == 2 && document["data"].is_string();
    let is_named_json = name.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("json"));
    Some(if is_wrapper && !is_named_json { Format::Binary } else { Format::Json })
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALUE: &str = "ENC[AES256_GCM,data:AA==,iv:AA==,tag:AA==,type:str]";

    fn format(name: &str, text: &str) -> Option<Format> {
        Encrypted::recognize(name.as_ref(), text.replace('%', VALUE).as_bytes()).map(|file| file.format)
    }

    #[test]
    fn the_content_tells_the_format() {
        assert_eq!(format("db.txt", "PASSWORD=%\nsops_mac=%\n"), Some(Format::Dotenv));
        assert_eq!(format(".env", "\u{feff}PASSWORD=%\r\nsops_mac=%\r\n"), Some(Format::Dotenv));
        assert_eq!(format(".env", "PASSWORD=\"%\"\nsops_mac=\"%\"\n"), Some(Format::Dotenv));
        assert_eq!(format("db", "password: %\nsops:\n    mac: %\n"), Some(Format::Yaml));
        assert_eq!(format("db", "[db]\npassword = %\n\n[sops]\nmac      = %\n"), Some(Format::Ini));
        assert_eq!(format("db", r#"{"password": "%", "sops": {"mac": "%"}}"#), Some(Format::Json));
        assert_eq!(format("db", r#"{"data": "%", "sops": {"mac": "%"}}"#), Some(Format::Binary));
        assert_eq!(format("db.JSON", r#"{"data": "%", "sops": {"mac": "%"}}"#), Some(Format::Json));
    }

    #[test]
    fn a_file_that_only_mentions_sops_is_not_encrypted() {
        for text in ["PASSWORD=%\n", "sops_mac=none\n", "sops:\n  mac: none\nkey: %\n", r#"{"key": "%"}"#] {
            assert_eq!(format("db", text), None, "{text}");
        }
    }
}
