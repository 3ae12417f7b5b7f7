//! Connects git to a repository, and asks for its newest commit.

use std::time::Duration;

use proto::model::{GitReference, SourceSpec};

use crate::address::{Address, Scheme};
use crate::credential::{Credential, known_hosts};
use crate::error::Error;
use crate::process::Git;

const LIST_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_NAME_BYTES: usize = 255;
const SSH: &str = "exec ssh -F /dev/null -o BatchMode=yes -o ConnectTimeout=20 -o ServerAliveInterval=20 \
                   -o IdentitiesOnly=yes -o StrictHostKeyChecking=yes -o UpdateHostKeys=no -o CheckHostIP=no \
                   -o GlobalKnownHostsFile=/dev/null";
/// OpenSSH 9 prefers a post-quantum exchange that takes five times the CPU time of all else in a check. It guards against
/// later decryption, and a list of references holds nothing to guard.
const QUICK_KEY_EXCHANGE: &str = "-o KexAlgorithms=^curve25519-sha256";

#[derive(Clone, Debug)]
pub struct Remote {
    pub address: Address,
    pub reference: GitReference,
    pub credential: Option<Credential>,
    known_hosts: String,
    ca_pem: String,
}

impl Remote {
    /// `secret` is the content of the spec's credential. The error names the setting that does not fit.
    pub fn new(spec: &SourceSpec, secret: Option<&[u8]>) -> Result<Self, String> {
        let address: Address = spec.url.parse().map_err(|reason| format!("--git: {reason}"))?;
        let known_hosts = known_hosts(&spec.host_keys).map_err(|reason| format!("--host-key: {reason}"))?;

        let name = spec.secrets.credential.as_deref().unwrap_or_default();
        let credential = secret.map(Credential::parse).transpose();
        let credential = credential.map_err(|reason| format!("secret {name}: {reason}"))?;

        let misfit = match (address.scheme, &credential) {
            (Scheme::Ssh, None) => "SSH needs --secret: a secret with a private key".into(),
            (Scheme::Ssh, Some(Credential::Login { .. })) => {
                format!("secret {name}: SSH needs a private key")
            }
            (Scheme::Ssh, _) if known_hosts.is_empty() => format!(
                "SSH needs --host-key: the server's public key, which \"ssh-keyscan -p {} {}\" prints",
                address.port.unwrap_or(22),
                address.host
            ),
            (Scheme::Git, Some(_)) => "git:// has no logins: leave out --secret".into(),
            (Scheme::Https | Scheme::Http, Some(Credential::SshKey(_))) => {
                format!("secret {name} is an SSH key: use a token, or the repository's SSH address")
            }
            _ => {
                let reference = spec.reference.clone();
                return Ok(Self { address, reference, credential, known_hosts, ca_pem: spec.ca_pem.clone() });
            }
        };
        Err(misfit)
    }

    /// The commit to which the reference leads now.
    pub async fn newest_commit(&self) -> Result<String, Error> {
        let name = self.reference.full_name();
        let peeled = format!("{name}^{{}}");

        let mut arguments = vec!["ls-remote"];
        // With these, the server leaves out its other references.
        match self.reference {
            GitReference::Branch(_) => arguments.push("--heads"),
            GitReference::Tag(_) => arguments.push("--tags"),
            GitReference::DefaultBranch => {}
        }
        let address = self.address.to_string();
        arguments.extend(["--", &address, &name, &peeled]);

        let output = self.git(QUICK_KEY_EXCHANGE)?.run(&arguments, LIST_TIMEOUT).await?;
        let output = String::from_utf8_lossy(&output);
        let find = |wanted: &str| {
            let mut listed = output.lines().filter_map(|line| line.split_once('\t'));
            listed.find(|(_, name)| *name == wanted).map(|(commit, _)| commit.to_owned())
        };
        find(&peeled).or_else(|| find(&name)).ok_or(Error::NoReference)
    }

    /// Returns a git that may use this remote's protocol, and can log in to its server alone.
    pub(crate) fn git(&self, ssh_options: &str) -> Result<Git, Error> {
        let mut git = Git::new();
        git.set(&format!("protocol.{}.allow=always", self.address.scheme.name()));

        if !self.ca_pem.is_empty() {
            let file = git.pass(&self.ca_pem)?;
            git.set(&format!("http.sslCAInfo=/proc/self/fd/{file}"));
        }
        match &self.credential {
            Some(Credential::Login { user, token }) => {
                let file = git.pass(&format!("username={user}\npassword={}\n", token.expose()))?;
                git.set(&format!("credential.{}.helper=!cat /proc/self/fd/{file} #", self.address.origin()));
            }
            Some(Credential::SshKey(key)) => {
                let key = git.pass(key.expose())?;
                let hosts = git.pass(&self.known_hosts)?;
                // ssh closes the descriptors that it inherits, so the paths lead through git.
                let ssh = format!(
                    "{SSH} {ssh_options} -i /proc/$PPID/fd/{key} -o UserKnownHostsFile=/proc/$PPID/fd/{hosts}"
                );
                git.command.env("GIT_SSH_COMMAND", ssh).env("GIT_SSH_VARIANT", "ssh");
            }
            None => {}
        }
        Ok(git)
    }
}

/// Refuses what git does not allow in the name of a branch or tag, or would take for a pattern.
pub fn check_reference_name(name: &str) -> Result<(), &'static str> {
    let has_forbidden = name.contains(|c: char| c.is_control() || " ~^:?*[\\".contains(c));
    let has_bad_part = name.split('/').any(|part| part.is_empty() || part.starts_with('.'));

    if name.len() > MAX_NAME_BYTES
        || has_forbidden
        || has_bad_part
        || name.contains("..")
        || name.contains("@{")
    {
        return Err("expected the name of one branch or tag, without a pattern");
    }
    Ok(())
}
