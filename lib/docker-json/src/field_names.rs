//! Translates the path of a field in the protocol to its path in Docker's JSON, so that an error names what the client
//! has sent.

/// The names that are more than their words with capitals.
const NAMES: [(&str, &str); 10] = [
    ("driver_attachment_opts", "DriverOpts"),
    ("generic", "GenericResources"),
    ("nano_cpus", "NanoCPUs"),
    ("range", "IPRange"),
    ("readonly", "ReadOnly"),
    ("readonlyforcerecursive", "ReadOnlyForceRecursive"),
    ("reserved", "AuxiliaryAddresses"),
    ("selinux_context", "SELinuxContext"),
    ("spread", "Spread.SpreadDescriptor"),
    ("apparmor", "AppArmor"),
];
const ACRONYMS: [&str; 8] = ["ca", "dns", "gid", "id", "ip", "ipam", "uid", "url"];

/// Returns `None` for a field that no request of Docker's API sets.
pub fn json_field(field: &str) -> Option<String> {
    let (mut path, mut rest) = settings::spellings::docker_path(field)?;
    loop {
        let length = if let Some(key) = rest.strip_prefix(".options.") {
            path.extend([if path.is_empty() { "" } else { "." }, "Options[", key, "]"]);
            ".options.".len() + key.len()
        } else if let Some(inner) = rest.strip_prefix('.') {
            let name = inner.split(['.', '[']).next()?;
            path.extend([if path.is_empty() { "" } else { "." }, &json_name(name)]);
            1 + name.len()
        } else if rest.starts_with('[') {
            // An index or a key is the user's.
            let key = &rest[..=rest.find(']')?];
            path.push_str(key);
            key.len()
        } else {
            return Some(format!("{}{rest}", if path.is_empty() { "request" } else { &path }));
        };
        rest = &rest[length..];
    }
}

fn json_name(name: &str) -> String {
    let word = |word: &str| {
        if ACRONYMS.contains(&word) { word.to_uppercase() } else { crate::units::capitalized(word) }
    };
    match NAMES.iter().find(|(inner, _)| *inner == name) {
        Some((_, json)) => (*json).to_owned(),
        None => name.split('_').map(word).collect(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn paths_are_translated() {
        for (inner, json) in [
            (
                "spec.task.networks[0].driver_attachment_opts[a.b_c d]",
                "TaskTemplate.Networks[0].DriverOpts[a.b_c d]",
            ),
            ("spec.task.container.dns_config.search", "TaskTemplate.ContainerSpec.DNSConfig.Search"),
            ("spec.task.container.secrets[1].file.uid", "TaskTemplate.ContainerSpec.Secrets[1].File.UID"),
            ("spec.task.container.pids_limit", "TaskTemplate.Resources.Limits.Pids"),
            ("spec.task_defaults.log_driver.name", "TaskDefaults.LogDriver.Name"),
            ("spec.mode.replicated_job.max_concurrent", "Mode.ReplicatedJob.MaxConcurrent"),
            ("spec.annotations.name", "Name"),
            ("spec.driver_config.options.com.docker.a_b", "Options[com.docker.a_b]"),
            ("spec.ipam.configs[0].range", "IPAM.Config[0].IPRange"),
            ("spec.ca_config.signing_ca_key", "CAConfig.SigningCAKey"),
            ("spec", "request"),
        ] {
            assert_eq!(json_field(inner).as_deref(), Some(json));
        }
        assert_eq!(json_field("specification"), None);
    }

    proptest! {
        #[test]
        fn no_path_causes_a_panic(rest in "([\\[\\]._ :a]|\\PC){0,12}") {
            json_field(&format!("spec{rest}"));
        }
    }
}
