//! Red Hat's packages, through rpm and dnf.

use std::path::Path;

use anyhow::Result;
use release::Format;
use tokio::time::{Instant, sleep};

use super::{Installed, LOCK_POLL_PERIOD, LOCK_TIMEOUT, cached, release_version, save_listed};
use crate::upgrade::files;
use crate::upgrade::process::{run, tool};
use crate::upgrade::workspace::Workspace;

/// `--force` allows the same or an older version, and the files of an interrupted attempt. rpm 6 demands a signature
/// in the package, but ours is on the release's index, and is verified by now.
const UPGRADE: &[&str] = &["--upgrade", "--force", "--nosignature"];
const HEADER_DIGEST: &[&str] = &["--query", "--queryformat=%{SHA256HEADER}"];

/// Minimal systems lack either cpio or tar.
const UNPACK: &str =
    r#"if command -v cpio; then rpm2cpio "$0" | cpio -id; else rpm2archive - <"$0" | tar -xz; fi"#;

pub async fn installed() -> Option<Installed> {
    let versions = run(&mut tool("rpm", &["--query", "--queryformat=%{VERSION}\n", "swarmd"])).await.ok()?;
    let version = release_version(versions.lines().next_back()?);
    Some(Installed { format: Format::Rpm, version, is_cached: is_cached().await })
}

async fn is_cached() -> bool {
    let Ok(installed) = run(tool("rpm", HEADER_DIGEST).arg("swarmd")).await else { return false };
    let file = run(tool("rpm", HEADER_DIGEST).arg("--package").arg(cached(Format::Rpm))).await;
    file.is_ok_and(|digest| digest == installed)
}

pub async fn unpack(package: &Path, tree: &Path) -> Result<()> {
    run(tool("sh", &["-c", UNPACK]).arg(package).current_dir(tree)).await.map(drop)
}

pub async fn install_dependencies(package: &Path) -> Result<()> {
    if upgrade(package, &["--test"]).await.is_ok() {
        return Ok(());
    }

    // Given the package itself, dnf would install that too.
    let needed = run(tool("rpm", &["--query", "--requires", "--package"]).arg(package)).await?;
    let needed =
        Vec::from_iter(needed.lines().filter(|it| !it.starts_with("rpmlib(") && !it.contains(" if ")));
    run(tool("dnf", &["install", "--assumeyes"]).args(needed)).await?;

    upgrade(package, &["--test"]).await
}

pub async fn install(package: &Path) -> Result<()> {
    upgrade(package, &[]).await
}

/// Without a terminal, rpm does not wait for its lock.
async fn upgrade(package: &Path, flags: &[&str]) -> Result<()> {
    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        match run(tool("rpm", UPGRADE).args(flags).arg(package)).await {
            Err(error) if error.to_string().contains("transaction lock") && Instant::now() < deadline => {
                sleep(LOCK_POLL_PERIOD).await;
            }
            result => return result.map(drop),
        }
    }
}

pub async fn save(workspace: &Workspace) -> Result<()> {
    save_listed(&run(&mut tool("rpm", &["--query", "--list", "swarmd"])).await?, workspace)?;

    if is_cached().await {
        files::copy(&cached(Format::Rpm), &workspace.previous_package())?;
    }
    Ok(())
}
