//! Verifies who has made a release, before `node add` or `swarm upgrade` lets anything of it run.
//!
//! The swarm's keys decide. A swarm without keys gets the key that this client was installed with, or else the key
//! that the release claims.

use std::path::PathBuf;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use proto::upgrade::{Empty, KeyRequest};
use release::{Folder, INSTALLED_KEY, KEY, Key, SIGNATURE, SignatureError};
use tonic::Code;

use crate::client::{self, Answer as _, Client};
use crate::input::text_file;
use crate::output::warning::{note, warn};

#[derive(Clone, Debug, Default, Args)]
pub struct KeyFlag {
    /// Public key of the release's maker, or its file, for a swarm that trusts no key yet
    #[arg(long, value_name = "KEY|FILE")]
    release_key: Option<String>,
}

#[derive(Clone, Debug, Default, Args)]
pub struct TrustFlags {
    #[command(flatten)]
    pub key: KeyFlag,
    /// Accept a release that has no signature
    #[arg(long)]
    pub allow_unsigned: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// A key of the swarm has signed the release.
    Trusted(Key),
    /// The swarm has no key, and should remember this one.
    FirstKey {
        key: Key,
        is_only_claimed: bool,
    },
    Unsigned,
}

impl TrustFlags {
    /// `swarm` is `None` before there is one.
    pub async fn verify(&self, release: &Folder, swarm: Option<&Client>) -> Result<Verdict> {
        let of_swarm = match swarm {
            Some(client) => keys_of(client).await?,
            None => Vec::new(),
        };
        let named = self.key.release_key.as_deref().map(read_key).transpose().context("--release-key")?;
        ensure!(
            of_swarm.is_empty() || named.as_ref().is_none_or(|key| of_swarm.contains(key)),
            "--release-key: the swarm trusts other keys: add this one with \"swarmctl swarm release-key add\""
        );

        let own = if named.is_none() && of_swarm.is_empty() { installed_key()? } else { named };
        let verdict = judge(release, &of_swarm, own, self.allow_unsigned)?;
        match &verdict {
            Verdict::FirstKey { key, is_only_claimed: true } => warn(format_args!(
                "no key is trusted yet, so the release vouches for itself: compare {key} with its maker's key"
            )),
            Verdict::Unsigned => warn("the release is not signed, so nothing proves who has made it"),
            Verdict::FirstKey { .. } | Verdict::Trusted(_) => {}
        }
        Ok(verdict)
    }
}

impl Verdict {
    pub fn signer(&self) -> Option<&Key> {
        match self {
            Self::Trusted(key) | Self::FirstKey { key, .. } => Some(key),
            Self::Unsigned => None,
        }
    }

    /// Gives the swarm its first key. This fails until all of its managers are of 0.5 or later.
    pub async fn remember(&mut self, swarm: &Client) -> Result<()> {
        let Self::FirstKey { key, .. } = self else { return Ok(()) };

        let added = swarm.upgrades().add_key(KeyRequest { key: key.to_string() }).await.answer();
        added.with_context(|| format!("the swarm does not trust the release's key {key} yet"))?;
        note(format_args!("From now on, the swarm trusts only releases that are signed with {key}."));
        *self = Self::Trusted(key.clone());
        Ok(())
    }

    /// For the end of a command whose work is done.
    pub async fn remember_or_warn(mut self, swarm: &Client) {
        if let Err(error) = self.remember(swarm).await {
            warn(format_args!("{error:#}; add it later with \"swarmctl swarm release-key add\""));
        }
    }
}

fn judge(release: &Folder, of_swarm: &[Key], own: Option<Key>, allow_unsigned: bool) -> Result<Verdict> {
    let Some(signature) = release.signature() else {
        ensure!(
            allow_unsigned || (of_swarm.is_empty() && own.is_none()),
            "the release has no {SIGNATURE}, so nothing proves who has made it: get that file too, or add \
             --allow-unsigned"
        );
        return Ok(Verdict::Unsigned);
    };
    let verify = |keys: &[Key], remedy: &str| match signature.verify(release.index_text(), keys) {
        Err(error @ SignatureError::ForeignKey(_)) => {
            bail!("{error}: if you know that it is the maker's, {remedy}")
        }
        verified => Ok(verified?.clone()),
    };

    if !of_swarm.is_empty() {
        return verify(of_swarm, "run \"swarmctl swarm release-key add FOLDER/minisign.pub\"")
            .map(Verdict::Trusted);
    }

    let is_only_claimed = own.is_none();
    let key = own.or_else(|| release.claimed_key().cloned());
    let key =
        key.with_context(|| format!("the release has no {KEY}: name its maker's key with --release-key"))?;
    Ok(Verdict::FirstKey { key: verify(&[key], "name it with --release-key")?, is_only_claimed })
}

pub async fn keys_of(swarm: &Client) -> Result<Vec<Key>> {
    match swarm.upgrades().list_keys(Empty {}).await {
        Ok(answer) => answer.get_ref().keys.iter().map(|key| Ok(key.parse()?)).collect(),
        // Managers of 0.4 have no keys.
        Err(status) if status.code() == Code::Unimplemented => Ok(Vec::new()),
        Err(status) => Err(client::explain(status)),
    }
}

/// `argument` is a key, or the path of its file.
pub fn read_key(argument: &str) -> Result<Key> {
    let path = PathBuf::from(argument);
    if !path.exists() {
        // The error must not repeat the argument, which may be a secret key.
        return argument.parse().context("no file has this name, so it was read as a key");
    }

    let text = text_file::read_at_most(&path, Key::MAX_FILE_BYTES as u64)?;
    text.parse().with_context(|| format!("cannot use {argument}"))
}

/// Returns the path of a file that the install script has written along with this binary.
pub fn installed_file(name: &str) -> Option<PathBuf> {
    let binary = std::env::current_exe().ok()?.canonicalize().ok()?;
    Some(binary.parent()?.parent()?.join(name)).filter(|path| path.exists())
}

fn installed_key() -> Result<Option<Key>> {
    installed_file(INSTALLED_KEY).map(|path| read_key(&path.to_string_lossy())).transpose()
}

#[cfg(test)]
mod tests {
    use release::{INDEX, fixtures};

    use super::*;

    const SIGNED: [(&str, &str); 3] =
        [(INDEX, fixtures::INDEX), (SIGNATURE, fixtures::SIGNATURE), (KEY, fixtures::KEY_FILE)];

    fn folder<Content: AsRef<[u8]>>(files: &[(&str, Content)]) -> Folder {
        let directory = tempfile::tempdir().unwrap();
        files
            .iter()
            .for_each(|(name, content)| std::fs::write(directory.path().join(name), content).unwrap());
        Folder::open(directory.path(), text_file::decode).unwrap()
    }

    fn maker() -> Key {
        fixtures::KEY.parse().unwrap()
    }

    fn stranger() -> Key {
        fixtures::OTHER_KEY.parse().unwrap()
    }

    #[track_caller]
    fn assert_refused(verdict: Result<Verdict>, reason: &str) {
        let error = verdict.unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }

    #[test]
    fn the_swarms_keys_come_before_the_clients_and_that_before_the_releases() {
        let release = folder(&SIGNED);
        let first_key = |is_only_claimed| Verdict::FirstKey { key: maker(), is_only_claimed };

        assert_eq!(
            judge(&release, &[stranger(), maker()], Some(stranger()), false).unwrap(),
            Verdict::Trusted(maker())
        );
        assert_refused(judge(&release, &[stranger()], Some(maker()), true), "release-key add");

        assert_eq!(judge(&release, &[], Some(maker()), false).unwrap(), first_key(false));
        assert_refused(judge(&release, &[], Some(stranger()), true), "--release-key");

        assert_eq!(judge(&release, &[], None, false).unwrap(), first_key(true));
        assert_refused(judge(&folder(&SIGNED[..2]), &[], None, false), "has no minisign.pub");
    }

    #[test]
    fn a_missing_signature_needs_consent_once_a_key_is_known() {
        let release = folder(&SIGNED[..1]);

        assert_eq!(judge(&release, &[], None, false).unwrap(), Verdict::Unsigned);
        assert_refused(judge(&release, &[maker()], None, false), "--allow-unsigned");
        assert_refused(judge(&release, &[], Some(maker()), false), "--allow-unsigned");
        assert_eq!(judge(&release, &[maker()], None, true).unwrap(), Verdict::Unsigned);
    }

    #[test]
    fn another_encoding_keeps_the_signature_and_another_content_does_not() {
        let encoded = SIGNED.map(|(name, text)| (name, Vec::from_iter(fuzz_target::encodings(text))));
        for variant in 0..encoded[0].1.len() {
            let release = folder(&encoded.each_ref().map(|(name, variants)| (*name, &variants[variant])));
            assert_eq!(judge(&release, &[maker()], None, false).unwrap(), Verdict::Trusted(maker()));
        }

        let changed = fixtures::INDEX.replace("0.5.0", "0.6.0");
        assert_refused(
            judge(&folder(&[(INDEX, &*changed), SIGNED[1], SIGNED[2]]), &[], None, true),
            "was changed",
        );
    }
}
