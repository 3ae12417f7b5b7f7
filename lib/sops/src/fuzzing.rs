//! The properties of the recognition of encrypted files.

use fuzz_target::{Target, texts};

use crate::Encrypted;

pub const TARGETS: &[Target] = &[Target { name: "sops-files", seeds, check }];

fn seeds() -> Vec<Vec<u8>> {
    texts(&[
        "A=ENC[AES256_GCM,data:AA==]\nB_unencrypted=1\nsops_mac=ENC[AES256_GCM,data:AA==]\n",
        "a: ENC[AES256_GCM,data:AA==]\nsops:\n    mac: ENC[AES256_GCM,data:AA==]\n",
        r#"{"data": "ENC[AES256_GCM,data:AA==]", "sops": {"mac": "ENC[AES256_GCM,data:AA==]"}}"#,
    ])
}

/// A file keeps its format when Git converts its line ends.
fn check(input: &[u8]) -> Option<()> {
    let file = Encrypted::recognize("file".as_ref(), input)?;

    let converted = format!("\u{feff}{}\r\n", file.text.replace('\n', "\r\n"));
    let again = Encrypted::recognize("file".as_ref(), converted.as_bytes());
    assert_eq!(again.map(|it| it.format), Some(file.format));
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
