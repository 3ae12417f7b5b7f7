//! The properties of the readers of URLs, credentials and restic's complaints.

use fuzz_target::{Target, texts};

use crate::complaints::Complaints;
use crate::credentials::s3_keys;
use crate::location::Location;

pub const TARGETS: &[Target] = &[
    Target { name: "backup-urls", seeds: urls, check: check_url },
    Target { name: "s3-keys", seeds: key_files, check: check_keys },
    Target { name: "restic-errors", seeds: complaints, check: check_complaint },
];

fn urls() -> Vec<Vec<u8>> {
    texts(&[
        "s3:https://s3.test:9000/bucket/a",
        "sftp:me@nas.test:/srv",
        "sftp://me@[fd00::1]:23/a",
        "/mnt/a",
    ])
}

/// The stored spelling means the same location.
fn check_url(input: &[u8]) -> Option<()> {
    let text = str::from_utf8(input).ok().filter(|text| text.len() < 1000)?;
    let location: Location = text.parse().ok()?;
    assert_eq!(location.to_string().parse(), Ok(location));
    Some(())
}

fn key_files() -> Vec<Vec<u8>> {
    texts(&[
        "export AWS_ACCESS_KEY_ID=0123456789abcdef\nAWS_SECRET_ACCESS_KEY='0123456789/abcdef'\n# our backups",
        "[default]\naccess_key = 0123456789\nsecret_key = 0123456789\nregion = eu\n[other]\nregion = us",
        "Access key ID,Secret access key\n0123456789abcdef,0123456789abcdef",
    ])
}

/// A node reads the same keys from what the manager sends it.
fn check_keys(input: &[u8]) -> Option<()> {
    let keys = s3_keys(input).ok()?;
    assert_eq!(s3_keys(keys.as_bytes()), Ok(keys));
    Some(())
}

fn complaints() -> Vec<Vec<u8>> {
    texts(&["Stat(<config/>) returned error, retrying after 1.2s: timeout", r#"{"message":"Fatal: a\nb"}"#])
}

/// A server's words reach the user as plain text.
fn check_complaint(input: &[u8]) -> Option<()> {
    let mut complaints = Complaints::default();
    let early = complaints.note(&String::from_utf8_lossy(input)).err();
    let error = early.unwrap_or_else(|| complaints.into_error(Some(1)));
    assert!(!error.to_string().contains(char::is_control));
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_hold_for_edited_seeds() {
        TARGETS.iter().for_each(Target::test);
    }
}
