//! Verifies on the node itself that a key which the swarm trusts vouches for a package.

use anyhow::{Context as _, Result, ensure};
use proto::upgrade::File;
use release::{INDEX, Index, Key, Signature};

/// Returns the key that has signed the file's digest.
pub fn signer(file: &File) -> Result<Key> {
    let missing = "the managers have sent no signature: sign the release, and run \"swarmctl swarm release-key add KEY\"";
    let proof = file.proof.as_ref().context(missing)?;
    let trusted = Vec::from_iter(proof.trusted_keys.iter().filter_map(|key| key.parse().ok()));
    let key = proof.signature.parse::<Signature>()?.verify(&proof.index, &trusted)?;

    let index: Index = proof.index.parse()?;
    let is_listed = index.file(&file.name).is_some_and(|listed| listed.digest.to_string() == file.sha256);
    ensure!(is_listed, "the signed {INDEX} does not list this copy of {}", file.name);
    Ok(key.clone())
}

#[cfg(test)]
mod tests {
    use proto::upgrade::Proof;
    use release::Digest;
    use release::fixtures::{self, KEY, OTHER_KEY, PACKAGE, SIGNATURE};

    use super::*;

    fn verdict(package: &[u8], key: &str) -> String {
        let proof = Proof {
            index: fixtures::INDEX.into(),
            signature: SIGNATURE.into(),
            trusted_keys: vec![key.into()],
        };
        let name = "swarmd-0.5.0-linux-amd64.deb".into();
        let file = File { name, sha256: Digest::of(package).to_string(), proof: Some(proof) };

        signer(&file).map_or_else(|error| error.to_string(), |key| key.to_string())
    }

    #[test]
    fn the_package_must_be_in_an_index_that_a_trusted_key_has_signed() {
        assert_eq!(verdict(&PACKAGE, KEY), KEY);
        assert!(verdict(&PACKAGE, OTHER_KEY).contains("not trusted"));
        assert!(verdict(b"changed", KEY).contains("does not list this copy"));
        assert!(signer(&File::default()).unwrap_err().to_string().contains("no signature"));
    }
}
