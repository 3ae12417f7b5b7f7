//! Packages the built binaries as a release, for hosts with [their own system](crate::Host::own_system).

use std::path::{Path, PathBuf};

use super::Lab;
use crate::command::run;
use crate::paths::build_folder;

const PACKAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/package");
const SIGN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/sign");

impl Lab {
    /// Makes `swarmd-<version>` in the lab's folder, with a Debian package that `maker` has signed, and returns its path.
    pub fn release(&self, version: &str) -> PathBuf {
        let folder = self.folder().join(format!("swarmd-{version}"));
        let built = build_folder().display().to_string();
        let version = format!("VERSION={version}");

        run("env", &["FORMATS=deb", "COMPRESS=no", &version, PACKAGE, &built, &folder.display().to_string()])
            .ok();
        self.sign(&folder, "maker");
        folder
    }

    /// Signs a release as this person does by default: with a key that the first use creates.
    pub fn sign(&self, release: &Path, person: &str) {
        let configuration = format!("XDG_CONFIG_HOME={}", self.folder().join(person).display());
        run("env", &["--unset=SIGNING_KEY", &configuration, SIGN, &release.display().to_string()]).ok();
    }
}
