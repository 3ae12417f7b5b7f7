//! Finds settings with which no node can run a container, whatever the image and the machine are.
//!
//! Managers refuse services with such settings. Nodes check their tasks again: earlier versions stored services that
//! have them, and a container without them would not be what its user wants.

use std::path::{Component, Path};

use super::Error;
use crate::model::{ULIMITS, capability};
use crate::wire;

/// Returns an error for each such setting.
pub fn refused_settings(container: &wire::ContainerSpec) -> Vec<Error> {
    let score = container.oom_score_adj;
    let score = (!(-1000..=1000).contains(&score))
        .then(|| Error::invalid("oom_score_adj", score, "-1000 (never killed for memory) to 1000"));
    let ulimits = container.ulimits.iter().filter_map(invalid_ulimit);
    let mounts = container.mounts.iter().enumerate().filter_map(invalid_target);
    let settings = unsupported_settings(container).chain(score).chain(unknown_capabilities(container));
    let sysctls = container.sysctls.keys().filter(|name| !is_namespaced(name)).map(|name| {
        let expected = "a parameter that each container has for itself, such as net.*, kernel.shm* or fs.mqueue.*; set \
                        others on the nodes";
        Error::invalid("sysctls", name, expected)
    });
    settings.chain(ulimits).chain(mounts).chain(sysctls).collect()
}

/// Returns whether the kernel parameter belongs to a namespace. OCI runtimes refuse to set the others.
fn is_namespaced(sysctl: &str) -> bool {
    let prefixes =
        ["net.", "fs.mqueue.", "kernel.msg", "kernel.sem", "kernel.shm", "kernel.domainname", "user."];
    let dotted = sysctl.replace('/', ".");
    prefixes.iter().any(|prefix| dotted.starts_with(prefix))
}

fn unsupported_settings(container: &wire::ContainerSpec) -> impl Iterator<Item = Error> {
    let privileges = container.privileges.as_ref();
    let has = |is_set: fn(&wire::Privileges) -> bool| privileges.is_some_and(is_set);
    let settings = [
        ("isolation", "isolation modes", container.isolation != 0),
        (
            "privileges.credential_spec",
            "credential specs",
            has(|p| p.credential_spec.as_ref().is_some_and(|spec| spec.source.is_some())),
        ),
        (
            "privileges.selinux_context",
            "SELinux contexts",
            has(|p| p.selinux_context.as_ref().is_some_and(|context| !context.disable)),
        ),
    ];
    let used = settings.into_iter().filter(|(.., is_used)| *is_used);
    used.map(|(field, what, _)| Error::unsupported(field, what))
}

fn unknown_capabilities(container: &wire::ContainerSpec) -> impl Iterator<Item = Error> {
    let lists =
        [("capability_add", &container.capability_add), ("capability_drop", &container.capability_drop)];
    let names = lists.into_iter().flat_map(|(field, names)| names.iter().map(move |name| (field, name)));
    let unknown = names.filter(|(_, name)| capability(name).is_none());
    unknown.map(|(field, name)| Error::invalid(field, name, "a capability such as NET_ADMIN, or ALL"))
}

fn invalid_ulimit(ulimit: &wire::container_spec::Ulimit) -> Option<Error> {
    let wire::container_spec::Ulimit { name, soft, hard } = ulimit;
    if !ULIMITS.contains(&name.as_str()) {
        return Some(Error::invalid("ulimits", name, "the name of a limit, such as nofile"));
    }
    // A negative limit is none.
    let amount = |limit: &i64| u64::try_from(*limit).unwrap_or(u64::MAX);
    let expected = "a soft limit that is not above the hard one";
    (amount(soft) > amount(hard))
        .then(|| Error::invalid("ulimits", format!("{name}={soft}:{hard}"), expected))
}

fn invalid_target((i, mount): (usize, &wire::Mount)) -> Option<Error> {
    let goes_up = Path::new(&mount.target).components().any(|part| part == Component::ParentDir);
    let target = format!("mounts[{i}].target");
    goes_up.then(|| Error::invalid(target, &mount.target, "an absolute path without .."))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::container_spec::Ulimit;
    use crate::wire::privileges::SeLinuxContext;

    fn errors(change: impl FnOnce(&mut wire::ContainerSpec)) -> Vec<String> {
        let mut container = wire::ContainerSpec::default();
        change(&mut container);
        refused_settings(&container).iter().map(ToString::to_string).collect()
    }

    fn privileges(change: impl FnOnce(&mut wire::Privileges)) -> Vec<String> {
        errors(|container| change(container.privileges.get_or_insert_default()))
    }

    fn ulimit(name: &str, soft: i64, hard: i64) -> Vec<String> {
        errors(|container| container.ulimits.push(Ulimit { name: name.into(), soft, hard }))
    }

    #[test]
    fn kernel_parameters_of_the_whole_machine_are_refused() {
        let refused =
            |name: &str| errors(|container| _ = container.sysctls.insert(name.into(), "1".into())).len();
        assert_eq!(["net.core.somaxconn", "net/ipv4/ip_forward", "kernel.shmmax"].map(refused), [0; 3]);
        assert_eq!(["vm.max_map_count", "kernel.hostname"].map(refused), [1; 2]);
    }

    #[test]
    fn settings_that_no_node_supports_are_named() {
        for (field, errors) in [
            ("isolation", errors(|c| c.isolation = 1)),
            (
                "privileges.selinux_context",
                privileges(|p| p.selinux_context = Some(SeLinuxContext::default())),
            ),
        ] {
            assert_eq!(errors.len(), 1, "{field}: {errors:?}");
            let is_named = errors[0].starts_with(&format!("{field}: "));
            assert!(is_named && errors[0].ends_with(" are not supported by this version"), "{errors:?}");
        }
    }

    #[test]
    fn invalid_values_are_named() {
        for (start, errors) in [
            ("oom_score_adj has the value \"1001\"", errors(|c| c.oom_score_adj = 1001)),
            ("capability_add has the value \"NOPE\"", errors(|c| c.capability_add.push("NOPE".into()))),
            ("capability_drop has the value \"\"", errors(|c| c.capability_drop.push(String::new()))),
            ("ulimits has the value \"files\"", ulimit("files", 1, 1)),
            ("ulimits has the value \"nofile=-1:5\"", ulimit("nofile", -1, 5)),
            (
                "mounts[0].target has the value \"/a/../b\"",
                errors(|c| c.mounts.push(wire::Mount { target: "/a/../b".into(), ..Default::default() })),
            ),
        ] {
            assert!(errors.len() == 1 && errors[0].starts_with(start), "{start}: {errors:?}");
        }
    }

    #[test]
    fn other_settings_are_left_alone() {
        assert!(privileges(|p| p.selinux_context.get_or_insert_default().disable = true).is_empty());
        assert!(errors(|c| c.capability_add = vec!["net_admin".into(), "ALL".into()]).is_empty());
        assert!(ulimit("nofile", 5, -1).is_empty());
    }
}
