//! A device that a container gets. Only the node knows whether it has the device.

use std::path::PathBuf;
use std::str::FromStr;

const ALL_PERMISSIONS: &str = "rwm";
/// The beginning of the CDI names that `--gpus` stands for.
pub const GPU_PREFIX: &str = "nvidia.com/gpu=";
/// No machine has more: a larger number is a mistake.
const MAX_GPUS: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Device {
    /// `<path>[:<path in the container>][:<rwm>]`
    File {
        host: PathBuf,
        container: PathBuf,
        /// Some of the letters for read, write and mknod.
        permissions: String,
    },
    /// `<vendor>/<class>=<name>`, as in the Container Device Interface.
    Cdi(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a device")]
pub struct InvalidDevice;

impl FromStr for Device {
    type Err = InvalidDevice;

    fn from_str(text: &str) -> Result<Self, InvalidDevice> {
        if is_cdi_name(text) {
            return Ok(Self::Cdi(text.into()));
        }
        let (host, container, permissions) = match text.split(':').collect::<Vec<_>>()[..] {
            [host] => (host, host, ALL_PERMISSIONS),
            [host, container] if container.starts_with('/') => (host, container, ALL_PERMISSIONS),
            [host, permissions] => (host, host, permissions),
            [host, container, permissions] => (host, container, permissions),
            _ => return Err(InvalidDevice),
        };
        if !(is_path(host) && is_path(container) && are_permissions(permissions)) {
            return Err(InvalidDevice);
        }
        Ok(Self::File { host: host.into(), container: container.into(), permissions: permissions.into() })
    }
}

fn is_path(text: &str) -> bool {
    text.starts_with('/')
        && !text.contains('\0')
        && text.split('/').all(|part| part != "..")
        && text.split('/').any(|part| !matches!(part, "" | "."))
}

/// Each letter may occur once.
fn are_permissions(text: &str) -> bool {
    !text.is_empty() && ALL_PERMISSIONS.chars().filter(|letter| text.contains(*letter)).count() == text.len()
}

fn is_cdi_name(text: &str) -> bool {
    let is_word = |word: &str, marks: &str| {
        word.starts_with(|first: char| first.is_ascii_alphanumeric())
            && word.chars().all(|c| c.is_ascii_alphanumeric() || marks.contains(c))
    };
    let Some((kind, name)) = text.split_once('=') else { return false };
    let Some((vendor, class)) = kind.split_once('/') else { return false };
    is_word(vendor, "_-.") && is_word(class, "_-.") && is_word(name, "_-.:")
}

/// Parses `all`, a number or `device=<id>,…` into CDI names.
pub fn gpus(text: &str) -> Result<Vec<String>, String> {
    // Docker needs these quotes around a list of devices.
    let bare = text.strip_prefix('"').and_then(|text| text.strip_suffix('"')).unwrap_or(text);
    let ids: Option<Vec<String>> = match (bare.strip_prefix("device="), bare.trim_start_matches("count=")) {
        (Some(ids), _) => ids
            .split(',')
            .map(|id| is_cdi_name(&format!("{GPU_PREFIX}{id}")).then(|| id.to_owned()))
            .collect(),
        (None, "all") => Some(vec!["all".into()]),
        (None, count) => {
            let count = count.parse::<usize>().ok().filter(|count| *count <= MAX_GPUS);
            count.map(|count| (0..count).map(|id| id.to_string()).collect())
        }
    };
    let ids =
        ids.ok_or_else(|| format!("{text:?}: expected all, a number up to {MAX_GPUS}, or device=<id>,…"))?;
    Ok(ids.iter().map(|id| format!("{GPU_PREFIX}{id}")).collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn devices_are_paths_or_names() {
        for (text, container, permissions) in [
            ("/dev/a=b", "/dev/a=b", "rwm"),
            ("/dev/a=b:/dev/c", "/dev/c", "rwm"),
            ("/dev/a=b:r", "/dev/a=b", "r"),
            ("/dev/a=b:/dev/c:wr", "/dev/c", "wr"),
        ] {
            let expected = Device::File {
                host: "/dev/a=b".into(),
                container: container.into(),
                permissions: permissions.into(),
            };
            assert_eq!(text.parse(), Ok(expected));
        }
        assert_eq!("nvidia.com/gpu=0:1".parse(), Ok(Device::Cdi("nvidia.com/gpu=0:1".into())));
    }

    #[test]
    fn malformed_devices_are_refused() {
        for text in [
            "",
            "fuse",
            "/",
            "/dev/a:",
            "/dev/a:b",
            "/dev/a:rr",
            "/dev/a:r:/b",
            "/dev/../a",
            "/a:/b:r:w",
            "a/b=",
            "a=b",
        ] {
            assert_eq!(text.parse::<Device>(), Err(InvalidDevice), "{text}");
        }
    }

    proptest! {
        #[test]
        fn mappings_and_cdi_names_are_accepted(
            text in "(/[a-z0-9]{1,5}){1,3}(:(/[a-z]{1,5}){1,3})?(:(r|rw|wr|m|rwm))?|[a-z]{1,5}\\.com/gpu=(all|0:1)",
        ) {
            prop_assert!(text.parse::<Device>().is_ok());
        }

        #[test]
        fn a_device_is_the_same_when_it_is_written_in_full(text in "/[/a=]{0,3}(:[/arwm]{0,3}){0,3}") {
            if let Ok(Device::File { host, container, permissions }) = text.parse() {
                let full = format!("{}:{}:{permissions}", host.display(), container.display());
                prop_assert_eq!(full.parse::<Device>(), text.parse());
            }
        }
    }
}
