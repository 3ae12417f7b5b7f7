//! Reads the mount points of this process (proc_pid_mountinfo(5)).
//!
//! `procfs` leaves spaces in paths escaped, and fails on the whole table if one path is not UTF-8.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use super::Error;

const TABLE: &str = "/proc/self/mountinfo";

pub(crate) fn read() -> Result<Vec<PathBuf>, Error> {
    std::fs::read(TABLE).map(|table| parse(&table)).map_err(Error::io("read", TABLE))
}

/// The type of the file system that has this path, which is free of symlinks.
pub(crate) fn file_system_of(path: &Path) -> Option<String> {
    type_at(&std::fs::read(TABLE).ok()?, path)
}

/// Of several mounts on one point, the last one covers the others.
fn type_at(table: &[u8], path: &Path) -> Option<String> {
    let mounts = table.split(|byte| *byte == b'\n').filter_map(|line| {
        let mut fields = line.split(|byte| *byte == b' ');
        let point = unescape(fields.nth(4)?);
        Some((point, fields.skip_while(|field| *field != b"-").nth(1)?))
    });
    let above = mounts.filter(|(point, _)| path.starts_with(point));
    let (_, file_system) = above.max_by_key(|(point, _)| point.components().count())?;
    Some(String::from_utf8_lossy(file_system).into())
}

fn parse(table: &[u8]) -> Vec<PathBuf> {
    let lines = table.split(|byte| *byte == b'\n');
    lines.filter_map(|line| line.split(|byte| *byte == b' ').nth(4)).map(unescape).collect()
}

/// The kernel writes white space and backslashes as a backslash and three octal digits.
fn unescape(mut field: &[u8]) -> PathBuf {
    let mut path = Vec::new();
    loop {
        field = match field {
            [b'\\', a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7', rest @ ..] => {
                path.push([a, b, c].into_iter().fold(0, |byte, digit| byte * 8 + (digit - b'0')));
                rest
            }
            [byte, rest @ ..] => {
                path.push(*byte);
                rest
            }
            [] => return OsString::from_vec(path).into(),
        };
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn a_path_is_on_the_last_of_its_innermost_mounts() {
        let table = b"1 0 8:1 / / rw - ext4 /dev/sda rw\n\
            2 1 0:9 / /mnt/nas rw shared:2 - autofs systemd rw\n\
            3 2 0:8 / /mnt/nas rw - nfs4 nas:/ rw\n";
        for (path, expected) in [("/mnt/nas/db", "nfs4"), ("/mnt/nas2", "ext4")] {
            assert_eq!(type_at(table, Path::new(path)).as_deref(), Some(expected));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn any_mount_point_is_read_as_it_is(path in r"/[a0-7ä \t\n\\]{0,12}") {
            let escape = |c: char| if " \t\n\\".contains(c) { format!("\\{:03o}", u32::from(c)) } else { c.into() };
            let table = format!("36 35 98:0 / {} rw - ext4 /dev/sda rw\n", String::from_iter(path.chars().map(escape)));
            prop_assert_eq!(parse(table.as_bytes()), [PathBuf::from(path)]);
        }
    }
}
