//! An order, and its form as lego's arguments.

use std::net::SocketAddr;

use crate::credentials::Credentials;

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
    V4,
    V5,
}

impl Version {
    /// Reads the output of `--help`, because some distributions' builds report their version as "dev".
    pub fn from_help(help: &str) -> Self {
        if help.contains("--csr") { Self::V4 } else { Self::V5 }
    }
}

impl Order<'_> {
    /// The paths are relative to the workspace.
    pub(crate) fn arguments(&self, version: Version) -> Vec<String> {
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

        match version {
            // If the CA requires a binding, version 4 insists on `--eab` even for an account that has one.
            Version::V4 => arguments.extend(["--eab".into(), "run".into()]),
            Version::V5 => arguments.insert(0, "run".into()),
        }
        arguments
    }
}
