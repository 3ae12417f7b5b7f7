//! An order, and its form as lego's arguments.

use std::net::SocketAddr;

use crate::credentials::Credentials;
use crate::error::Error;

/// lego names an account's files after `--email`, and sends that value to the CA only if it registers.
pub(crate) const ACCOUNT: &str = "swarm";
pub(crate) const REQUEST_FILE: &str = "request.csr";

pub struct Order<'a> {
    /// The URL of the ACME directory.
    pub directory: &'a str,
    /// PEM. Empty: lego verifies the directory with the machine's roots.
    pub directory_roots: &'a str,
    pub account_url: &'a str,
    /// A P-256 key in PKCS #8.
    pub account_key_der: &'a [u8],
    pub signing_request_der: &'a [u8],
    /// lego's code for the DNS provider.
    pub provider: &'a str,
    pub credentials: &'a Credentials,
    /// Empty: the machine's resolvers.
    pub resolvers: &'a [SocketAddr],
}

/// Version 5 has changed the order of the arguments, and the account's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    V4 { can_wait: bool },
    V5,
}

impl Version {
    /// Reads the output of `--help`, because some distributions' builds report their version as "dev".
    pub fn from_help(help: &str) -> Self {
        if help.contains("--csr") {
            Self::V4 { can_wait: help.contains("--dns.propagation-wait") }
        } else {
            Self::V5
        }
    }
}

impl Order<'_> {
    /// The paths are relative to the workspace.
    pub(crate) fn arguments(&self, version: Version) -> Result<Vec<String>, Error> {
        let mut arguments = vec![
            "--path=.".into(),
            "--accept-tos".into(),
            "--cert.timeout=120".into(),
            format!("--email={ACCOUNT}"),
            format!("--csr={REQUEST_FILE}"),
            format!("--server={}", self.directory),
            format!("--dns={}", self.provider),
        ];
        arguments.extend(self.resolvers.iter().map(|address| format!("--dns.resolvers={address}")));
        arguments.extend(self.propagation_argument(version)?);

        match version {
            // If the CA requires a binding, version 4 insists on `--eab` even for an account that has one.
            Version::V4 { .. } => arguments.extend(["--eab".into(), "run".into()]),
            Version::V5 => arguments.insert(0, "run".into()),
        }
        Ok(arguments)
    }

    /// Says how lego learns that the CA can see the record.
    fn propagation_argument(&self, version: Version) -> Result<Option<String>, Error> {
        let seconds = self.credentials.propagation_wait.map(|wait| wait.as_secs());

        Ok(match (version, seconds) {
            (Version::V4 { .. }, None) => None,
            (Version::V4 { can_wait: false }, Some(_)) => return Err(Error::CannotWait),
            (Version::V4 { can_wait: true }, Some(seconds)) => {
                Some(format!("--dns.propagation-wait={seconds}s"))
            }
            // Version 5 would also wait for the resolvers, which may have cached that the record does not exist.
            (Version::V5, None) => Some("--dns.propagation.disable-rns".into()),
            (Version::V5, Some(seconds)) => Some(format!("--dns.propagation.wait={seconds}s")),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HELP_4_9: &str = "--csr value --dns.disable-cp";
    const HELP_4_19: &str = "--csr value --dns.propagation-wait value";
    const HELP_5: &str = "run";
    const WAIT: &str = "LEGO_DNS_PROPAGATION_WAIT=2m";

    fn propagation(help: &str, secret: &str) -> Result<String, Error> {
        let order = Order {
            directory: "https://ca.test",
            directory_roots: "",
            account_url: "",
            account_key_der: &[],
            signing_request_der: &[],
            provider: "exec",
            credentials: &Credentials::parse(secret.as_bytes()).unwrap(),
            resolvers: &[],
        };
        let arguments = order.arguments(Version::from_help(help))?;
        Ok(arguments.into_iter().filter(|argument| argument.contains("propagation")).collect())
    }

    #[test]
    fn no_version_waits_for_the_resolvers() {
        assert_eq!(propagation(HELP_4_19, "").unwrap(), "");
        assert_eq!(propagation(HELP_5, "").unwrap(), "--dns.propagation.disable-rns");
    }

    #[test]
    fn a_fixed_wait_replaces_all_checks_or_is_refused() {
        assert_eq!(propagation(HELP_4_19, WAIT).unwrap(), "--dns.propagation-wait=120s");
        assert_eq!(propagation(HELP_5, WAIT).unwrap(), "--dns.propagation.wait=120s");
        assert!(matches!(propagation(HELP_4_9, WAIT), Err(Error::CannotWait)));
    }
}
