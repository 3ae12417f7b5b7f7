//! Translates the path of a field in the protocol to its path in Docker's JSON, so that an error names what the client
//! has sent.

/// The paths that differ in more than their spelling. The first entry that fits counts.
const PATHS: [(&str, &str); 39] = [
    ("spec.annotations", ""),
    ("spec.task.container.pids_limit", "TaskTemplate.Resources.Limits.Pids"),
    ("spec.task.container.privileged", "Labels[swarmd.privileged]"),
    ("spec.task.container.devices", "Labels[swarmd.devices]"),
    ("spec.task.container", "TaskTemplate.ContainerSpec"),
    ("spec.task.restart", "TaskTemplate.RestartPolicy"),
    ("spec.task", "TaskTemplate"),
    ("spec.update", "UpdateConfig"),
    ("spec.rollback", "RollbackConfig"),
    ("spec.endpoint", "EndpointSpec"),
    ("spec.schedule.cron", "Labels[swarmd.schedule]"),
    ("spec.schedule.timezone", "Labels[swarmd.schedule-timezone]"),
    ("spec.schedule", "Labels[swarmd.schedule]"),
    ("spec.inbound.rules", "Labels[swarmd.allow-from]"),
    ("spec.task.egress.rules", "Labels[swarmd.allow-egress]"),
    ("spec.routes", "Labels[swarmd.routes]"),
    ("spec.autoscale.max_replicas", "Labels[swarmd.replicas]"),
    ("spec.autoscale.targets", "Labels[swarmd.scale-on]"),
    ("spec.autoscale.down_delay", "Labels[swarmd.scale-down-delay]"),
    ("spec.rebalance_on_join", "Labels[swarmd.rebalance]"),
    ("spec.at_most_one", "Labels[swarmd.at-most-one]"),
    ("spec.prefer_local", "Labels[swarmd.prefer-local]"),
    ("spec.task_policy.allow_privileged", "Labels[swarmd.allow-privileged]"),
    ("spec.task_policy.allow_devices", "Labels[swarmd.allow-devices]"),
    ("spec.driver_config.name", "Driver"),
    ("spec.driver_config", ""),
    ("spec.ipam.driver.name", "IPAM.Driver"),
    ("spec.ipam.driver", "IPAM"),
    ("spec.ipam.configs", "IPAM.Config"),
    ("spec.ipv6_enabled", "EnableIPv6"),
    ("spec.desired_role", "Role"),
    ("spec.ca_config.external_cas", "CAConfig.ExternalCAs"),
    ("spec", ""),
    ("data_path_port", "DataPathPort"),
    ("default_addr_pool_mask_length", "SubnetSize"),
    ("default_addr_pool", "DefaultAddrPool"),
    ("advertise_addr", "AdvertiseAddr"),
    ("listen_addr", "ListenAddr"),
    ("data_path_addr", "DataPathAddr"),
];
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
    let (mut rest, path) = PATHS.iter().find_map(|(inner, path)| {
        let rest = field.strip_prefix(inner)?;
        (rest.is_empty() || rest.starts_with(['.', '['])).then_some((rest, path))
    })?;
    let mut path = (*path).to_owned();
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
