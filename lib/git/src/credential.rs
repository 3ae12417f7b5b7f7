//! Reads the secret with which git logs in, and the keys by which ssh recognises the server.

use proto::model::Sensitive;

/// GitHub asks for this name with a token, and the other forges take any name.
const TOKEN_USER: &str = "x-access-token";
const KEY_BEGINNING: &str = "-----BEGIN ";

#[derive(Clone, Debug)]
pub enum Credential {
    Login { user: String, token: Sensitive<String> },
    SshKey(Sensitive<String>),
}

impl Credential {
    /// The error does not repeat the content.
    pub fn parse(content: &[u8]) -> Result<Self, &'static str> {
        const FORMS: &str = "expected a token, USER:TOKEN, or a private SSH key";
        let text = Sensitive::new(text_encoding::decode(content).map_err(|_| FORMS)?);
        let text = text.expose().trim();

        if text.starts_with(KEY_BEGINNING) {
            return Ok(Self::SshKey(Sensitive::new(format!("{text}\n"))));
        }
        if is_public_key(text) {
            return Err("it is a public key: the secret needs the private one");
        }

        let (user, token) = text.split_once(':').unwrap_or((TOKEN_USER, text));
        if user.is_empty() || token.is_empty() || text.contains(char::is_control) {
            return Err(FORMS);
        }
        Ok(Self::Login { user: user.into(), token: Sensitive::new(token.into()) })
    }
}

/// Turns the output of `ssh-keyscan`, lines of `known_hosts` or a `.pub` file into a `known_hosts` file.
pub fn known_hosts(text: &str) -> Result<String, &'static str> {
    let mut file = String::new();
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let hosts = if is_public_key(line) { "* " } else { "" };
        if !line.split_whitespace().any(|word| word.starts_with("AAAA")) {
            return Err("expected public keys, as ssh-keyscan prints them");
        }
        file += &format!("{hosts}{line}\n");
    }
    Ok(file)
}

fn is_public_key(line: &str) -> bool {
    let mut words = line.split_whitespace();
    words.next().is_some_and(|kind| kind.starts_with("ssh-") || kind.starts_with("ecdsa-"))
        && words.next().is_some_and(|key| key.starts_with("AAAA"))
        && !line.contains('\n')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_read_as_editors_save_it() {
        let login = |content: &str| match Credential::parse(content.as_bytes()) {
            Ok(Credential::Login { user, token }) => format!("{user} {}", token.expose()),
            other => format!("{other:?}"),
        };
        assert_eq!(login("\u{feff}ada:pass:word\r\n"), "ada pass:word");
        assert_eq!(login("ghp_123\n"), "x-access-token ghp_123");
        assert!(login("ada\npassword\n").starts_with("Err"));
        assert!(login("ssh-ed25519 AAAAC3 ada@laptop\n").contains("public key"));

        let key = Credential::parse(b"-----BEGIN KEY-----\r\nAA\r\n-----END KEY-----");
        let expected = "-----BEGIN KEY-----\nAA\n-----END KEY-----\n";
        assert!(matches!(key, Ok(Credential::SshKey(key)) if key.expose() == expected));
    }

    #[test]
    fn a_key_without_a_host_counts_for_the_repository_s_host() {
        let text = "# git:22 SSH-2.0\nssh-git.example.com ssh-ed25519 AAAAC3\nssh-rsa AAAAB3 root@git\n";
        let expected = "ssh-git.example.com ssh-ed25519 AAAAC3\n* ssh-rsa AAAAB3 root@git\n";
        assert_eq!(known_hosts(text).as_deref(), Ok(expected));
        assert!(known_hosts("SHA256:abc").is_err());
    }
}
