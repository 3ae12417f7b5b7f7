//! Measures and copies the files of volumes, in a helper.

use anyhow::{Result, bail, ensure};

use super::helper::Helper;
use crate::output::warning::warn;
use crate::units;

/// Prints the size of `$1` in KiB, and the number and size of the free blocks at `$2`. Files may vanish
/// meanwhile.
const MEASURE: &str = r#"echo $(du -sk "$1" 2>/dev/null | cut -f 1) $(stat -f -c '%a %S' "$2")"#;

/// Copies the content of `$1` into `$2`, and prints the first complaint about an extended attribute. Without
/// `--preserve=xattr`, `cp` would drop such an attribute silently.
const COPY: &str = r#"
if ! errors=$(cp -a --preserve=xattr "$1/." "$2" 2>&1); then
    [ -n "$errors" ] || exit 1
    if printf '%s\n' "$errors" | grep -v '^cp: setting attribute.*: Operation not \(supported\|permitted\)$' >&2; then exit 1; fi
    printf '%s\n' "$errors" | head -n 1
fi
sync -f "$2""#;

/// Adds up the sizes of the copies that go to one disk.
#[derive(Default)]
pub struct Space {
    needed_bytes: u64,
}

impl Space {
    /// Returns the size of the directory `source` in bytes. Fails if it does not fit at `target` with the
    /// earlier ones.
    pub async fn reserve(&mut self, helper: &Helper, source: &str, target: &str) -> Result<u64> {
        let output = String::from_utf8(helper.run(MEASURE, &[source, target]).await?)?;
        let numbers = output.split_whitespace().map(str::parse).collect::<Result<Vec<u64>, _>>();
        let Ok(&[kib, blocks, block_bytes]) = numbers.as_deref() else { bail!("its size is unknown") };

        let bytes = kib.saturating_mul(1024);
        let free_bytes = blocks.saturating_mul(block_bytes);
        self.needed_bytes = self.needed_bytes.saturating_add(bytes);
        ensure!(
            self.needed_bytes < free_bytes,
            "it needs {}, and {} are free",
            units::size(self.needed_bytes),
            units::size(free_bytes)
        );
        Ok(bytes)
    }
}

/// Copies the files of `volume` with their owners, modes, times, links and attributes. They are on disk
/// afterwards.
pub async fn copy(helper: &Helper, volume: &str, source: &str, target: &str) -> Result<()> {
    let complaint = helper.run(COPY, &[source, target]).await?;
    if !complaint.is_empty() {
        let complaint = String::from_utf8_lossy(&complaint);
        warn(format_args!("the copy of volume {volume} lacks extended attributes: {}", complaint.trim()));
    }
    Ok(())
}
