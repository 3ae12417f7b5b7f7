//! Tells the host paths that hold a machine's data from those that keep no task on it.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;

use super::api::mount::Mount;
use super::helper::Helper;

/// Prints the number of each of the `$1` mounts that is neither a file nor a directory, or is not on a local
/// disk. `stat` cannot tell FUSE file systems apart, so they count as local.
const FIND_DATALESS: &str = r#"
for number in $(seq "$1"); do
    [ -d "/paths/$number" ] || [ -f "/paths/$number" ] || { echo "$number"; continue; }
    case $(stat -f -c %T "/paths/$number") in
        nfs* | cifs | smb* | ceph | gfs* | ocfs2 | lustre | gpfs | v9fs) echo "$number" ;;
    esac
done"#;
const OF_THE_SYSTEM: [&str; 9] = [
    "/dev",
    "/etc/localtime",
    "/etc/timezone",
    "/lib/modules",
    "/proc",
    "/run",
    "/sys",
    "/usr/share/zoneinfo",
    "/var/run",
];

/// Returns whether the name alone shows that `path` holds no data.
pub fn is_of_the_system(path: &str) -> bool {
    path == "/"
        || path.ends_with(".sock")
        || OF_THE_SYSTEM.iter().any(|folder| Path::new(path).starts_with(folder))
}

/// The mounts that a helper needs for [`without_data`]. All `paths` must exist.
pub fn mounts(paths: &BTreeSet<String>) -> impl Iterator<Item = Mount> {
    let numbered = (1..).zip(doubtful(paths));
    numbered.map(|(number, path)| Mount::bind(path, &format!("/paths/{number}")).read_only().non_recursive())
}

/// Returns those `paths` that are sockets, devices, or on a network file system, although their names do not
/// show it.
pub async fn without_data(helper: &Helper, paths: &BTreeSet<String>) -> Result<BTreeSet<String>> {
    let count = doubtful(paths).count().to_string();
    let output = String::from_utf8(helper.run(FIND_DATALESS, &[&count]).await?)?;

    let is_listed = |number: &u32| output.lines().any(|line| line == number.to_string());
    let dataless = (1..).zip(doubtful(paths)).filter(|(number, _)| is_listed(number));
    Ok(dataless.map(|(_, path)| path.clone()).collect())
}

fn doubtful(paths: &BTreeSet<String>) -> impl Iterator<Item = &String> {
    paths.iter().filter(|path| !is_of_the_system(path))
}
