//! The ways in which git fails. Only this file reads its messages.

use std::io;
use std::time::Duration;

use proto::model::SourceSpec;
use proto::printable::abridged_to;

const MAX_MESSAGE_BYTES: usize = 300;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("git is not installed")]
    NotInstalled,
    #[error("ssh is not installed")]
    SshNotInstalled,
    #[error("the server refuses the login")]
    LoginRefused,
    #[error("ssh cannot use the key: it is damaged, or has a passphrase")]
    UnusableKey,
    #[error("the server's host key is not among the known ones")]
    UnknownHostKey,
    #[error("the server's certificate is not trusted")]
    UntrustedCertificate,
    #[error("there is no such reference")]
    NoReference,
    #[error("the commit is too large")]
    TooLarge,
    #[error("the commit cannot be checked out: {0}")]
    BadCommit(String),
    #[error("git has not finished within {}", proto::units::duration(*.0))]
    TimedOut(Duration),
    /// In git's words.
    #[error("{0}")]
    Other(String),
    #[error("cannot run git: {0}")]
    Io(#[from] io::Error),
}

impl Error {
    /// Names the repository, and the setting that would help.
    pub fn explain(&self, spec: &SourceSpec) -> String {
        let SourceSpec { url, reference, secrets, .. } = spec;
        let remedy = match (self, &secrets.credential) {
            (Self::NoReference, _) => {
                return format!("{url} has no {reference}: \"git ls-remote\" lists its branches and tags");
            }
            (Self::Other(words), _) if words.contains("not found") => {
                ": use the address that \"git clone\" takes".into()
            }
            (Self::LoginRefused | Self::UnusableKey, Some(secret)) => format!(": check the secret {secret}"),
            (Self::LoginRefused, None) => {
                ": check the address, or name a secret with a token in --secret".into()
            }
            (Self::UnknownHostKey, _) => {
                ": verify what ssh-keyscan prints for it, and pass that to --host-key".into()
            }
            (Self::UntrustedCertificate, _) => ": pass its CA's certificate to --ca-file".into(),
            (Self::NotInstalled | Self::SshNotInstalled, _) => ": install it on every manager".into(),
            (Self::TooLarge, _) => {
                format!(": with its files, it must fit into {} MiB", crate::MAX_CHECKOUT_BYTES >> 20)
            }
            _ => String::new(),
        };
        format!("cannot read {url}: {self}{remedy}")
    }

    pub(crate) fn of_output(output: &str) -> Self {
        let says = |phrases: &[&str]| phrases.iter().any(|phrase| output.contains(phrase));

        if says(&["No space left on device", "Out of diskspace", "Out of memory", "out of memory"]) {
            Self::TooLarge
        } else if says(&["Host key verification failed"]) {
            Self::UnknownHostKey
        } else if says(&["Load key "]) {
            Self::UnusableKey
        } else if says(&[
            "Authentication failed",
            "could not read Username",
            "Permission denied (",
            "error: 403",
        ]) {
            Self::LoginRefused
        } else if says(&["certificate verification failed", "SSL certificate", "server verification failed"])
        {
            Self::UntrustedCertificate
        } else if says(&["couldn't find remote ref"]) {
            Self::NoReference
        } else if says(&["ssh: not found", "ssh: command not found"]) {
            Self::SshNotInstalled
        } else {
            Self::Other(summary(output))
        }
    }
}

/// Leaves out the general advice that git adds to each failure of ssh.
fn summary(output: &str) -> String {
    let cause = output.split("fatal: Could not read from remote repository.").next().unwrap_or_default();
    let lines = cause.lines().map(|line| line.trim_start_matches("fatal:").trim());
    let text = Vec::from_iter(lines.filter(|line| !line.is_empty())).join(" ");

    if text.is_empty() {
        "the server has closed the connection".into()
    } else {
        abridged_to(&text, MAX_MESSAGE_BYTES).into()
    }
}
