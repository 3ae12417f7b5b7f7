//! The properties of the readers of `SHA256SUMS`, its signature and its key.

use fuzz_target::{Target, texts};

use crate::digest::Digest;
use crate::fixtures;
use crate::index::Index;
use crate::key::Key;
use crate::signature::Signature;

pub const TARGETS: &[Target] = &[
    Target { name: "release-indexes", seeds, check },
    Target { name: "release-signatures", seeds: signature_seeds, check: check_signature },
];

fn seeds() -> Vec<Vec<u8>> {
    let digest = Digest::of(b"");
    texts(&[
        format!("{digest}  install.sh\n{digest}  swarmd-0.4.0-linux-amd64.deb\n"),
        format!("\u{feff}{digest} *./swarmd-1.0.0-rc.1-linux-arm64.tar.gz\r\n"),
        format!("SHA256 (swarmd-0.4.0-linux-amd64.rpm) = {digest}\n"),
    ])
}

/// An index survives being printed, names no other folder, and finds each of its packages.
fn check(input: &[u8]) -> Option<()> {
    let index: Index = str::from_utf8(input).ok()?.parse().ok()?;
    let printed = index.to_string();

    assert_eq!(printed.trim_end().parse().as_ref(), Ok(&index));
    assert!(!printed.contains('/'));
    for (package, file) in index.packages() {
        assert_eq!(index.package(package.architecture, package.format), Some(file));
    }
    Some(())
}

fn signature_seeds() -> Vec<Vec<u8>> {
    texts(&[fixtures::SIGNATURE, fixtures::KEY_FILE, fixtures::OTHER_KEY])
}

/// A key survives being printed, and no signature vouches for an index that was never signed.
fn check_signature(input: &[u8]) -> Option<()> {
    let text = str::from_utf8(input).ok()?;
    if let Ok(key) = text.parse::<Key>() {
        assert_eq!(key.to_string().parse(), Ok(key));
        return Some(());
    }

    let signature: Signature = text.parse().ok()?;
    assert!(signature.verify("another index", &[fixtures::KEY.parse().ok()?]).is_err());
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
