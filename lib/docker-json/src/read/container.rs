//! Reads the container of a service.

use proto::wire;
use proto::wire::container_spec::{DnsConfig, Isolation, Ulimit};
use proto::wire::mount::{BindOptions, TmpfsOptions, VolumeOptions};
use proto::wire::privileges::{AppArmorOpts, SeLinuxContext, SeccompOpts};

use super::data::{config_reference, secret_reference};
use super::{Error, Object, driver, unless_default};
use crate::container::{APP_ARMOR_MODES, CONSISTENCIES, MOUNT_TYPES, PROPAGATIONS, RELABELS, SECCOMP_MODES};

pub(super) fn container(json: &Object<'_>) -> Result<wire::ContainerSpec, Error> {
    json.choice("Isolation", &[("default", Isolation::IsolationDefault)])?;
    let dns = json.object("DNSConfig")?;
    let ulimit = |json: &Object<'_>| {
        Ok(Ulimit { name: json.get("Name")?, soft: json.get("Soft")?, hard: json.get("Hard")? })
    };
    Ok(wire::ContainerSpec {
        image: json.get("Image")?,
        labels: json.get("Labels")?,
        command: json.get("Command")?,
        args: json.get("Args")?,
        hostname: json.get("Hostname")?,
        env: json.get("Env")?,
        dir: json.get("Dir")?,
        user: json.get("User")?,
        groups: json.get("Groups")?,
        privileges: unless_default(privileges(&json.object("Privileges")?)?),
        init: json.optional("Init")?,
        tty: json.get("TTY")?,
        open_stdin: json.get("OpenStdin")?,
        secrets: json.each("Secrets", secret_reference)?,
        configs: json.each("Configs", config_reference)?,
        read_only: json.get("ReadOnly")?,
        stop_signal: json.get("StopSignal")?,
        mounts: json.each("Mounts", mount)?,
        stop_grace_period: json.duration("StopGracePeriod")?,
        hosts: json.get("Hosts")?,
        // swarmctl sets this too when it is empty, and a difference would replace the tasks.
        dns_config: Some(DnsConfig {
            nameservers: dns.get("Nameservers")?,
            search: dns.get("Search")?,
            options: dns.get("Options")?,
        }),
        healthcheck: unless_default(healthcheck(&json.object("Healthcheck")?)?),
        sysctls: json.get("Sysctls")?,
        capability_add: json.get("CapabilityAdd")?,
        capability_drop: json.get("CapabilityDrop")?,
        ulimits: json.each("Ulimits", ulimit)?,
        oom_score_adj: json.get("OomScoreAdj")?,
        isolation: Isolation::IsolationDefault.into(),
        // These come from other parts of the request: the resources, the labels and a header.
        pids_limit: 0,
        privileged: false,
        devices: Vec::new(),
        pull_options: None,
        // Only a Compose file sets these.
        pid: String::new(),
        ipc: String::new(),
        post_start: Vec::new(),
        pre_stop: Vec::new(),
    })
}

fn privileges(json: &Object<'_>) -> Result<wire::Privileges, Error> {
    json.refuse(&["CredentialSpec"])?;
    let (selinux, seccomp) = (json.object("SELinuxContext")?, json.object("Seccomp")?);
    let app_armor = json.object("AppArmor")?.choice("Mode", &APP_ARMOR_MODES)?.unwrap_or_default();
    Ok(wire::Privileges {
        selinux_context: unless_default(SeLinuxContext {
            disable: selinux.get("Disable")?,
            user: selinux.get("User")?,
            role: selinux.get("Role")?,
            r#type: selinux.get("Type")?,
            level: selinux.get("Level")?,
        }),
        apparmor: unless_default(AppArmorOpts { mode: app_armor }),
        seccomp: unless_default(SeccompOpts {
            mode: seccomp.choice("Mode", &SECCOMP_MODES)?.unwrap_or_default(),
            profile: seccomp.bytes("Profile")?,
        }),
        no_new_privileges: json.get("NoNewPrivileges")?,
        credential_spec: None,
    })
}

/// In Docker, a time of 0 is that of the image.
fn healthcheck(json: &Object<'_>) -> Result<wire::HealthConfig, Error> {
    let time = |name| Ok(json.duration(name)?.and_then(unless_default));
    Ok(wire::HealthConfig {
        test: json.get("Test")?,
        interval: time("Interval")?,
        timeout: time("Timeout")?,
        retries: json.get("Retries")?,
        start_period: time("StartPeriod")?,
        start_interval: time("StartInterval")?,
    })
}

fn mount(json: &Object<'_>) -> Result<wire::Mount, Error> {
    let (bind, volume, tmpfs) =
        (json.object("BindOptions")?, json.object("VolumeOptions")?, json.object("TmpfsOptions")?);
    json.refuse(&["ImageOptions"])?;
    let tmpfs_options: Vec<Vec<String>> = tmpfs.get("Options")?;
    Ok(wire::Mount {
        r#type: json.choice("Type", &MOUNT_TYPES)?.unwrap_or_default(),
        source: json.get("Source")?,
        target: json.get("Target")?,
        readonly: json.get("ReadOnly")?,
        consistency: json.choice("Consistency", &CONSISTENCIES)?.unwrap_or_default(),
        relabel: json.choice("Relabel", &RELABELS)?.unwrap_or_default(),
        bind_options: unless_default(BindOptions {
            propagation: bind.choice("Propagation", &PROPAGATIONS)?.unwrap_or_default(),
            nonrecursive: bind.get("NonRecursive")?,
            createmountpoint: bind.get("CreateMountpoint")?,
            readonlynonrecursive: bind.get("ReadOnlyNonRecursive")?,
            readonlyforcerecursive: bind.get("ReadOnlyForceRecursive")?,
        }),
        volume_options: unless_default(VolumeOptions {
            nocopy: volume.get("NoCopy")?,
            labels: volume.get("Labels")?,
            driver_config: driver(&volume.object("DriverConfig")?)?,
            subpath: volume.get("Subpath")?,
        }),
        tmpfs_options: unless_default(TmpfsOptions {
            size_bytes: tmpfs.get("SizeBytes")?,
            mode: tmpfs.get("Mode")?,
            options: Vec::from_iter(tmpfs_options.iter().map(|option| option.join("="))).join(","),
        }),
    })
}
