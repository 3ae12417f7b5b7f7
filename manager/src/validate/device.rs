//! Checks the syntax of a device of a container. Only the node knows whether it has the device.

use crate::error::Error;

const REMEDY: &str = "<path>[:<path in the container>][:<rwm>] with absolute paths, or a CDI name such as \
                      nvidia.com/gpu=all, is needed";

pub fn check(field: &str, device: &str) -> Result<(), Error> {
    if is_cdi_name(device) || is_mapping(device) {
        Ok(())
    } else {
        Err(Error::invalid(field, device, REMEDY))
    }
}

fn is_mapping(device: &str) -> bool {
    match device.split(':').collect::<Vec<_>>()[..] {
        [host] => is_path(host),
        [host, second] => is_path(host) && (is_path(second) || are_permissions(second)),
        [host, container, permissions] => is_path(host) && is_path(container) && are_permissions(permissions),
        _ => false,
    }
}

fn is_path(text: &str) -> bool {
    text.starts_with('/')
        && !text.contains('\0')
        && text.split('/').all(|part| part != "..")
        && text.split('/').any(|part| !matches!(part, "" | "."))
}

/// Each of the letters for read, write and mknod may be there once.
fn are_permissions(text: &str) -> bool {
    !text.is_empty() && "rwm".chars().filter(|letter| text.contains(*letter)).count() == text.len()
}

/// Returns whether the text is `<vendor>/<class>=<name>`, as in the Container Device Interface.
fn is_cdi_name(text: &str) -> bool {
    let is_word = |word: &str, marks: &str| {
        word.starts_with(|first: char| first.is_ascii_alphanumeric())
            && word.chars().all(|c| c.is_ascii_alphanumeric() || marks.contains(c))
    };
    let Some((kind, name)) = text.split_once('=') else { return false };
    let Some((vendor, class)) = kind.split_once('/') else { return false };
    is_word(vendor, "_-.") && is_word(class, "_-.") && is_word(name, "_-.:")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn malformed_devices_are_refused() {
        for device in
            ["", "fuse", "/", "/dev/a:", "/dev/a:b", "/dev/a:rr", "/dev/a:r:/b", "/dev/../a", "a/b=", "a=b"]
        {
            check("devices[0]", device).unwrap_err();
        }
    }

    proptest! {
        #[test]
        fn mappings_and_cdi_names_are_accepted(
            device in "(/[a-z0-9]{1,5}){1,3}(:(/[a-z]{1,5}){1,3})?(:(r|rw|wr|m|rwm))?|[a-z]{1,5}\\.com/gpu=(all|0:1)",
        ) {
            prop_assert_eq!(check("devices[0]", &device), Ok(()));
        }
    }
}
