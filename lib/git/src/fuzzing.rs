//! The properties of the readers of addresses and credentials.

use fuzz_target::{Target, texts};

use crate::{Address, Credential};

pub const TARGETS: &[Target] = &[
    Target { name: "git-addresses", seeds: addresses, check: check_address },
    Target { name: "git-credentials", seeds: credentials, check: check_credential },
];

fn addresses() -> Vec<Vec<u8>> {
    texts(&[
        "https://example.com:3000/acme/shop.git",
        "git@example.com:acme/shop.git",
        "ssh://git@[::1]:22/shop",
    ])
}

/// An address is read back from its text, and neither git nor ssh can take a part of it for an option.
fn check_address(input: &[u8]) -> Option<()> {
    let address: Address = str::from_utf8(input).ok()?.parse().ok()?;
    let text = address.to_string();

    assert_eq!(text.parse().as_ref(), Ok(&address));
    assert!([&text, &address.host, &address.path].iter().all(|part| !part.starts_with('-')));
    Some(())
}

fn credentials() -> Vec<Vec<u8>> {
    texts(&["ada:token\n", "token", "-----BEGIN KEY-----\nAA\n-----END KEY-----\n"])
}

/// A login adds no line to the answer of a credential helper.
fn check_credential(input: &[u8]) -> Option<()> {
    if let Credential::Login { user, token } = Credential::parse(input).ok()? {
        assert!(!user.contains(['\n', '\0']) && !token.expose().contains(['\n', '\0']));
    }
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
