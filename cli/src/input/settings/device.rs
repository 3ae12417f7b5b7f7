//! Parses `--device`.

use proto::model::GPU_PREFIX;

/// Checks `<path>[:<path in the container>][:<rwm>]`, or the name of a CDI device.
pub fn device(text: &str) -> Result<String, String> {
    let is_valid = is_cdi_name(text) || path_in_container(text).is_some();
    // The label for Docker's client separates devices by spaces.
    if is_valid && !text.contains(char::is_whitespace) {
        return Ok(text.into());
    }
    Err(format!(
        "{text:?}: expected <absolute path>[:<path in the container>][:<r, w and m>], or a CDI name such as \
         {GPU_PREFIX}0"
    ))
}

/// Returns the path at which a task finds the device. None if the text does not name it by a path.
pub fn path_in_container(device: &str) -> Option<&str> {
    let are_permissions = |text: &str| !text.is_empty() && text.chars().all(|letter| "rwm".contains(letter));
    let (node, container) = match Vec::from_iter(device.split(':'))[..] {
        [node] => (node, node),
        [node, permissions] if are_permissions(permissions) => (node, node),
        [node, container] => (node, container),
        [node, container, permissions] if are_permissions(permissions) => (node, container),
        _ => return None,
    };
    (node.starts_with('/') && container.starts_with('/')).then_some(container)
}

/// A CDI name is `<vendor>/<class>=<device>`.
pub fn is_cdi_name(text: &str) -> bool {
    let Some((kind, device)) = text.split_once('=') else { return false };
    kind.split_once('/').is_some_and(|(vendor, class)| [vendor, class, device].into_iter().all(is_cdi_word))
}

fn is_cdi_word(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:".contains(c))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use proto::model::gpus;

    use super::*;

    #[test]
    fn a_device_is_a_path_or_a_cdi_name() {
        for (text, path) in [
            ("/dev/fuse", Some("/dev/fuse")),
            ("/dev/sda:r", Some("/dev/sda")),
            ("/dev/sda:/dev/disk:rw", Some("/dev/disk")),
            ("nvidia.com/gpu=0:1", None),
        ] {
            assert_eq!((device(text).as_deref(), path_in_container(text)), (Ok(text), path));
        }
        for wrong in ["", "fuse", "/dev/a:b", "/dev/a:/b:x", "/dev/a b", "gpu=0", "a.b/c="] {
            assert!(device(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn gpus_are_cdi_names() {
        assert_eq!(gpus("all").unwrap(), ["nvidia.com/gpu=all"]);
        for text in ["2", "count=2", "device=0,1", "\"device=0,1\""] {
            assert_eq!(gpus(text).unwrap(), ["nvidia.com/gpu=0", "nvidia.com/gpu=1"], "{text}");
        }
        for wrong in ["", "-1", "65", "device=", "device=0,capabilities=utility", "all,driver=x"] {
            assert!(gpus(wrong).is_err(), "{wrong}");
        }
    }

    proptest! {
        #[test]
        fn each_gpu_is_a_device(count in 0..=64_usize) {
            let names = gpus(&count.to_string()).unwrap();
            prop_assert_eq!(names.iter().filter(|name| device(name).is_ok()).count(), count);
        }
    }
}
