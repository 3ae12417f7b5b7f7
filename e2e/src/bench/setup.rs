//! Describes what the benchmarks measure: the revision, the machine and the peers' versions.

use crate::command::run;

/// Git's pathspecs for everything that goes into swarmd's binaries.
const SOURCES: [&str; 12] = [
    ".",
    ":!.ci",
    ":!.config",
    ":!Makefile",
    ":!docs",
    ":!e2e",
    ":!examples",
    ":!scripts",
    ":!*.md",
    ":!*/benches/*",
    ":!*/tests/*",
    ":!*/tests.rs",
];

/// Each peer or runtime, with the command that prints its version.
const PEERS: [(&str, &str); 11] = [
    ("Docker", "/usr/local/lib/swarmd-tests/docker/usr/sbin/dockerd --version"),
    ("etcd", "etcd --version"),
    ("containerd", "containerd --version"),
    ("runc", "runc --version"),
    ("crun", "crun --version"),
    ("nginx", "nginx -v"),
    ("HAProxy", "haproxy -v"),
    ("Caddy", "caddy version"),
    ("Traefik", "traefik version"),
    ("rsync", "rsync --version"),
    ("restic", "restic version"),
];

/// Returns the last commit that changed the binaries' sources in the current directory, which must be the
/// root of the repository. Fails if they have changed since.
pub fn revision() -> Result<String, String> {
    let git = |arguments: &[&str]| {
        let output = run("git", &[arguments, &["--"], &SOURCES].concat());
        if output.succeeded() { Ok(output.ok()) } else { Err(output.to_string()) }
    };

    let changes = git(&["status", "--porcelain", "--untracked-files=no"])?;
    if !changes.is_empty() {
        return Err(format!("commit these changes, or measure them with `make study`:\n{changes}"));
    }
    git(&["log", "-1", "--abbrev=8", "--format=%h"])
}

/// Returns one line for the manual. It leaves out peers that are not installed.
pub fn describe(revision: &str) -> String {
    let cores = shell("nproc");
    let cpu = shell("LC_ALL=C lscpu | sed -n 's/^Model name: *//p' | head -1");
    let memory = shell(r#"awk '/^MemTotal/ { printf "%.0f", $2 / 2^20 }' /proc/meminfo"#);
    let kernel = shell("uname -r | cut -d. -f1,2");

    let peers =
        PEERS.iter().filter_map(|(name, command)| Some(format!("{name} {}", version(&shell(command))?)));
    let peers = Vec::from_iter(peers).join(", ");

    format!("Measured at `{revision}` on {cores} cores ({cpu}) with {memory} GiB, Linux {kernel}, {peers}.")
}

pub fn is_installed(program: &str) -> bool {
    !shell(&format!("command -v {program}")).is_empty()
}

/// Returns both outputs of a script, since nginx prints its version as an error.
fn shell(script: &str) -> String {
    let output = run("sh", &["-c", script]);
    (output.stdout + &output.stderr).trim().to_owned()
}

/// Finds the first number with a dot in it.
fn version(text: &str) -> Option<&str> {
    let numbers = text.split(|character: char| !character.is_ascii_digit() && character != '.');
    numbers.map(|number| number.trim_matches('.')).find(|number| number.contains('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_found_among_other_words() {
        assert_eq!(version("containerd github.com/containerd/containerd 1.6.20~ds1"), Some("1.6.20"));
        assert_eq!(version("nginx version: nginx/1.22.1"), Some("1.22.1"));
        assert_eq!(version("sh: 1: traefik: not found"), None);
    }
}
