//! Converts the settings that widen or narrow what a container may do: privileges, profiles and devices.

use engine::runtime::{ContainerConfig, Device};
use proto::model::GenericResource;
use proto::wire;
use wire::privileges::SeccompOpts;
use wire::privileges::app_armor_opts::AppArmorMode;
use wire::privileges::seccomp_opts::SeccompMode;

use super::Error;

const ALL_PERMISSIONS: &str = "rwm";
const DEVICE: &str =
    "<path of the node>[:<path in the container>][:<rwm>], or a name such as nvidia.com/gpu=all";

pub(super) fn apply(config: &mut ContainerConfig, spec: &wire::ContainerSpec) -> Result<(), Error> {
    config.privileged = spec.privileged;
    for text in &spec.devices {
        if is_cdi_name(text) {
            config.cdi_devices.push(text.clone());
        } else {
            config.devices.push(device(text).ok_or_else(|| Error::invalid("devices", text, DEVICE))?);
        }
    }
    let Some(privileges) = &spec.privileges else { return Ok(()) };
    config.no_new_privileges = privileges.no_new_privileges;
    let apparmor = privileges.apparmor.map_or(0, |options| options.mode);
    match AppArmorMode::try_from(apparmor) {
        Ok(AppArmorMode::Default) => {}
        Ok(AppArmorMode::Disabled) => config.apparmor_profile = "unconfined".into(),
        Err(_) => return Err(Error::invalid("privileges.apparmor.mode", apparmor, "default or disabled")),
    }
    privileges.seccomp.as_ref().map_or(Ok(()), |options| seccomp(config, options))
}

/// For a task that has reserved GPUs by name, "all" of a vendor means these.
pub(super) fn narrow_to_reserved_gpus(config: &mut ContainerConfig, resources: &[GenericResource]) {
    let reserved = Vec::from_iter(resources.iter().filter_map(|resource| match resource {
        GenericResource::Named { name, .. } if resource.kind().eq_ignore_ascii_case("gpu") => Some(name),
        _ => None,
    }));
    let narrow = |device: String| match device.strip_suffix("/gpu=all") {
        Some(vendor) if !reserved.is_empty() => {
            reserved.iter().map(|name| format!("{vendor}/gpu={name}")).collect()
        }
        _ => vec![device],
    };
    config.cdi_devices = std::mem::take(&mut config.cdi_devices).into_iter().flat_map(narrow).collect();
}

fn seccomp(config: &mut ContainerConfig, options: &SeccompOpts) -> Result<(), Error> {
    match SeccompMode::try_from(options.mode) {
        Ok(SeccompMode::Default) => {}
        Ok(SeccompMode::Unconfined) => config.unconfined = true,
        Ok(SeccompMode::Custom) => {
            let profile = str::from_utf8(&options.profile).ok().filter(|profile| !profile.is_empty());
            let size = format!("{} bytes", options.profile.len());
            let refuse = || Error::invalid("privileges.seccomp.profile", size, "a profile in JSON");
            config.seccomp_profile = Some(profile.ok_or_else(refuse)?.to_owned());
        }
        Err(_) => {
            return Err(Error::invalid(
                "privileges.seccomp.mode",
                options.mode,
                "default, unconfined or custom",
            ));
        }
    }
    Ok(())
}

/// Returns whether `text` has the form `vendor/class=name`.
fn is_cdi_name(text: &str) -> bool {
    let Some((kind, name)) = text.split_once('=') else { return false };
    kind.split_once('/').is_some_and(|(vendor, class)| ![vendor, class, name].contains(&""))
}

fn device(text: &str) -> Option<Device> {
    let (host, container, permissions) = match text.split(':').collect::<Vec<_>>()[..] {
        [host] => (host, host, ALL_PERMISSIONS),
        [host, container] if container.starts_with('/') => (host, container, ALL_PERMISSIONS),
        [host, permissions] => (host, host, permissions),
        [host, container, permissions] => (host, container, permissions),
        _ => return None,
    };
    let are_permissions = !permissions.is_empty() && permissions.chars().all(|c| ALL_PERMISSIONS.contains(c));
    let is_valid = host.starts_with('/') && container.starts_with('/') && are_permissions;
    is_valid.then(|| Device {
        host: host.into(),
        container: container.into(),
        permissions: permissions.into(),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use wire::privileges::AppArmorOpts;

    use super::*;

    fn converted(spec: &wire::ContainerSpec) -> Result<ContainerConfig, Error> {
        let mut config = ContainerConfig::default();
        apply(&mut config, spec).map(|()| config)
    }

    fn with_device(text: &str) -> Result<ContainerConfig, Error> {
        converted(&wire::ContainerSpec { devices: vec![text.into()], ..Default::default() })
    }

    #[test]
    fn devices_are_paths_or_names() {
        for (text, container, permissions) in [
            ("/dev/a=b", "/dev/a=b", "rwm"),
            ("/dev/a=b:/dev/c", "/dev/c", "rwm"),
            ("/dev/a=b:r", "/dev/a=b", "r"),
            ("/dev/a=b:/dev/c:wr", "/dev/c", "wr"),
        ] {
            let (host, container, permissions) = ("/dev/a=b".into(), container.into(), permissions.into());
            assert_eq!(with_device(text).unwrap().devices, [Device { host, container, permissions }]);
        }
        assert_eq!(with_device("nvidia.com/gpu=0:1").unwrap().cdi_devices, ["nvidia.com/gpu=0:1"]);
        for text in ["", "dev/a", "gpu=all", "a/b=", "/dev/a:", "/dev/a:x", "/dev/a:b:r", "/a:/b:r:w"] {
            assert!(with_device(text).unwrap_err().to_string().starts_with("devices has"), "{text}");
        }
    }

    #[test]
    fn profiles_are_converted() {
        let with_seccomp = |mode: SeccompMode, profile: &str| {
            let privileges = Some(wire::Privileges {
                seccomp: Some(SeccompOpts { mode: mode.into(), profile: profile.into() }),
                apparmor: Some(AppArmorOpts { mode: AppArmorMode::Disabled.into() }),
                no_new_privileges: true,
                ..Default::default()
            });
            converted(&wire::ContainerSpec { privileges, privileged: true, ..Default::default() })
        };
        let custom = with_seccomp(SeccompMode::Custom, "{}").unwrap();
        assert_eq!(
            (custom.seccomp_profile.as_deref(), &*custom.apparmor_profile),
            (Some("{}"), "unconfined")
        );
        assert!(custom.privileged && custom.no_new_privileges && !custom.unconfined);
        assert!(with_seccomp(SeccompMode::Unconfined, "").unwrap().unconfined);
        assert!(with_seccomp(SeccompMode::Custom, "").is_err());
    }

    proptest! {
        #[test]
        fn a_device_is_the_same_when_it_is_written_in_full(text in "/[/a=]{0,3}(:[/arwm]{0,3}){0,3}") {
            if let Some(read) = device(&text) {
                let full = format!("{}:{}:{}", read.host.display(), read.container.display(), read.permissions);
                prop_assert_eq!(device(&full), Some(read));
            }
        }
    }
}
