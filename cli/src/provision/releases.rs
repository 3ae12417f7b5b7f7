//! Finds the release to install, and provides its verified files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use release::{Folder, INDEX, Index, KEY, SIGNATURE, Version};
use tempfile::TempDir;
use tokio::process::Command;
use tokio::sync::Mutex;

use crate::input::text_file;
use crate::output::warning::{note, warn};
use crate::trust;

const MAX_DOWNLOAD_BYTES: u64 = 1 << 30;

pub enum Releases {
    Named(Box<Release>),
    /// There is at least one.
    Found(Vec<Release>),
}

pub struct Release {
    /// A folder or a base URL.
    source: String,
    folder: Folder,
    /// Holds `folder` if the source is a URL.
    downloads: Option<TempDir>,
    verified: Mutex<BTreeSet<String>>,
}

impl Releases {
    pub async fn find(named: Option<String>) -> Result<Self> {
        if let Some(source) = named {
            return Ok(Self::Named(Box::new(Release::open(source).await?)));
        }

        let mut found = Vec::new();
        for source in usual_sources() {
            match Release::open(source).await {
                Ok(release) => found.push(release),
                Err(error) => warn(format_args!("{error:#}")),
            }
        }
        ensure!(
            !found.is_empty(),
            "found no release of swarmd to install: name its folder or URL with --release, or run the command \
             beside its folder, such as swarmd-{}",
            env!("CARGO_PKG_VERSION")
        );
        Ok(Self::Found(found))
    }

    /// `swarm` is the version that the managers run.
    pub fn choose(self, swarm: Option<&Version>) -> Result<Release> {
        let release = match self {
            Self::Named(release) => *release,
            Self::Found(found) => best(found, swarm, &env!("CARGO_PKG_VERSION").parse()?)?,
        };

        let version = release.index().version();
        note(format_args!("Using swarmd {version} from {}", release.source));
        if let Some(swarm) = swarm.filter(|swarm| *swarm != version) {
            warn(format_args!("the managers run {swarm}, but these machines get {version}"));
        }
        Ok(release)
    }
}

/// Prefers the swarm's version, then the client's, and only then a newer release that happens to lie nearby.
fn best(found: Vec<Release>, swarm: Option<&Version>, client: &Version) -> Result<Release> {
    let rank = |release: &Release| {
        let version = release.index().version();
        let is_new_enough = swarm.is_none_or(|swarm| version >= swarm);
        (is_new_enough, Some(version) == swarm, version == client, version.clone())
    };
    let best = found.into_iter().max_by_key(rank).expect("at least one release was found");

    let version = best.index().version();
    if let Some(swarm) = swarm {
        ensure!(
            version >= swarm,
            "the managers run {swarm}, but {} has {version}: use --release",
            best.source
        );
    }
    Ok(best)
}

/// Among sources with the same version, the last one wins.
fn usual_sources() -> Vec<String> {
    let entries = std::fs::read_dir(".").into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let mut nearby =
        Vec::from_iter(names.filter(|name| name.starts_with("swarmd-")).map(|name| format!("./{name}")));
    nearby.sort();
    if !nearby.is_empty() {
        nearby.push(".".into());
    }

    let sources = recorded_source().into_iter().chain(nearby);
    sources.filter(|source| is_url(source) || Path::new(source).join(INDEX).exists()).collect()
}

/// The source from which `install.sh` has installed this binary.
fn recorded_source() -> Option<String> {
    let record = text_file::read(&trust::installed_file("share/swarmd/release-source")?).ok()?;
    record.lines().next().map(str::to_owned)
}

fn is_url(source: &str) -> bool {
    source.split_once("://").is_some_and(|(scheme, _)| ["http", "https"].contains(&&*scheme.to_lowercase()))
}

impl Release {
    async fn open(source: String) -> Result<Self> {
        let downloads = is_url(&source).then(tempfile::tempdir).transpose()?;
        if let Some(downloads) = &downloads {
            let has_login = source.split('/').nth(2).is_some_and(|authority| authority.contains('@'));
            ensure!(!has_login, "the release's URL contains a login: put it into ~/.netrc instead");
            download(&source, INDEX, downloads.path()).await?;
            for name in [SIGNATURE, KEY] {
                // An unsigned release lacks them, and `trust` decides what follows from that.
                if download(&source, name, downloads.path()).await.is_err() {
                    let _ = std::fs::remove_file(downloads.path().join(name));
                }
            }
        }

        let path = downloads.as_ref().map_or(Path::new(&source), TempDir::path);
        let folder = Folder::open(path, text_file::decode)?;
        Ok(Self { source, folder, downloads, verified: Mutex::default() })
    }

    pub fn index(&self) -> &Index {
        self.folder.index()
    }

    pub fn folder(&self) -> &Folder {
        &self.folder
    }

    /// The names of the index, and of its signature and key if it has them.
    pub fn index_files(&self) -> impl Iterator<Item = String> {
        [INDEX, SIGNATURE, KEY]
            .into_iter()
            .filter(|name| self.folder.path().join(name).exists())
            .map(String::from)
    }

    /// Downloads and verifies a file once, however many machines need it.
    pub async fn file(&self, name: &str) -> Result<PathBuf> {
        let path = self.folder.path().join(name);
        let mut verified = self.verified.lock().await;
        if self.index_files().any(|own| own == name) || verified.contains(name) {
            return Ok(path);
        }

        let missing = || format!("{} lacks {name}: name a complete release with --release", self.source);
        let file = self.index().file(name).with_context(missing)?;
        if self.downloads.is_some() {
            note(format_args!("Downloading {name}"));
            download(&self.source, name, self.folder.path()).await?;
        }
        ensure!(path.exists(), missing());

        self.folder.verify(file)?;
        verified.insert(name.to_owned());
        Ok(path)
    }
}

/// Uses curl as `install.sh` does, so that the same proxies, certificates and logins apply.
async fn download(base: &str, name: &str, folder: &Path) -> Result<()> {
    let url = format!("{}/{name}", base.trim_end_matches('/'));
    let output = Command::new("curl")
        .args(["--fail", "--silent", "--show-error", "--location", "--globoff", "--netrc-optional"])
        .args([
            "--connect-timeout",
            "30",
            "--speed-time",
            "30",
            "--max-filesize",
            &MAX_DOWNLOAD_BYTES.to_string(),
        ])
        .args(["--url", &url, "--output"])
        .arg(folder.join(name))
        .kill_on_drop(true)
        .output()
        .await
        .context("a download needs curl: install it, or name a folder with --release")?;

    ensure!(output.status.success(), "cannot get {url}: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn chosen_for(swarm: &str) -> Result<String> {
        let folder = tempfile::tempdir()?;
        let mut found = Vec::new();
        for version in ["0.10.0", "0.9.0", "0.4.0"] {
            let index = format!("{}  swarmd-{version}-linux-amd64.deb", release::Digest::of(b""));
            std::fs::write(folder.path().join(INDEX), index)?;
            found.push(Release::open(folder.path().display().to_string()).await?);
        }
        Ok(best(found, swarm.parse().ok().as_ref(), &"0.4.0".parse()?)?.index().version().to_string())
    }

    #[tokio::test]
    async fn the_swarms_version_is_preferred_and_an_older_one_must_be_named() {
        assert_eq!(chosen_for("0.9.0").await.unwrap(), "0.9.0");
        assert_eq!(chosen_for("0.5.0").await.unwrap(), "0.10.0");
        assert_eq!(chosen_for("0.3.0").await.unwrap(), "0.4.0");
        assert_eq!(chosen_for("none").await.unwrap(), "0.4.0");
        assert!(chosen_for("1.0.0").await.is_err());
    }

    #[tokio::test]
    async fn the_index_may_be_in_utf16() {
        let folder = tempfile::tempdir().unwrap();
        let index = format!("{}  swarmd-0.5.0-linux-amd64.deb\n", release::Digest::of(b""));

        for bytes in fuzz_target::encodings(&index) {
            std::fs::write(folder.path().join(INDEX), bytes).unwrap();
            let release = Release::open(folder.path().display().to_string()).await.unwrap();
            assert_eq!(release.index().to_string(), index);
        }
    }
}
