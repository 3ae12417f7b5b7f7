//! No field of a service in version 1.50 of the API is dropped: it reaches the managers, or is refused by its name.

use proto::wire;
use serde_json::{Value, json};

use super::{Object, service_spec};

/// Each line has an object, and its fields with a value that is not the default. `[]` is the first entry of a list. Where
/// zero or false means something else than a missing field, that is the value.
const FIELDS: &str = r#"
    : Name="a" Labels={"a":""}
    TaskTemplate: ForceUpdate=1 Runtime="plugin"
    TaskTemplate.PluginSpec: Name="a" Remote="a" Disabled=true PluginPrivilege=[{}]
    TaskTemplate.NetworkAttachmentSpec: ContainerID="a"
    Container: Image="a" Labels={"a":""} Command=[""] Args=[""] Hostname="a" Env=["A"] Dir="/" User="0" Groups=["0"]
    Container: TTY=true OpenStdin=true ReadOnly=true StopSignal="1" StopGracePeriod=0 Hosts=["a"] OomScoreAdj=1
    Container: Isolation="process" Init=false Sysctls={"a":"0"} CapabilityAdd=["a"] CapabilityDrop=["a"]
    Container.Privileges: NoNewPrivileges=true
    Container.Privileges.CredentialSpec: Config="a" File="a" Registry="a"
    Container.Privileges.SELinuxContext: Disable=true User="a" Role="a" Type="a" Level="a"
    Container.Privileges.Seccomp: Mode="unconfined" Profile="e30="
    Container.Privileges.AppArmor: Mode="disabled"
    Container.Mounts.[]: Target="/a" Source="a" Type="tmpfs" Type="image" ReadOnly=true Consistency="cached"
    Container.Mounts.[].BindOptions: Propagation="slave" NonRecursive=true CreateMountpoint=true
    Container.Mounts.[].BindOptions: ReadOnlyNonRecursive=true ReadOnlyForceRecursive=true
    Container.Mounts.[].VolumeOptions: NoCopy=true Labels={"a":""} Subpath="a"
    Container.Mounts.[].VolumeOptions.DriverConfig: Name="a" Options={"a":""}
    Container.Mounts.[].ImageOptions: Subpath="a"
    Container.Mounts.[].TmpfsOptions: SizeBytes=1 Mode=1 Options=[["exec"]]
    Container.HealthCheck: Test=["NONE"] Interval=1 Timeout=1 Retries=1 StartPeriod=1 StartInterval=1
    Container.DNSConfig: Nameservers=["a"] Search=["."] Options=["a"]
    Container.Secrets.[]: SecretID="a" SecretName="a"
    Container.Secrets.[].File: Name="a" UID="1" GID="1" Mode=0
    Container.Configs.[]: ConfigID="a" ConfigName="a" Runtime={}
    Container.Configs.[].File: Name="a" UID="1" GID="1" Mode=0
    Container.Ulimits.[]: Name="a" Soft=1 Hard=1
    TaskTemplate.Resources: SwapBytes=0 MemorySwappiness=0
    TaskTemplate.Resources.Limits: NanoCPUs=1 MemoryBytes=1 Pids=1
    TaskTemplate.Resources.Reservations: NanoCPUs=1 MemoryBytes=1
    TaskTemplate.Resources.Reservations.GenericResources.[].NamedResourceSpec: Kind="a" Value="a"
    TaskTemplate.Resources.Reservations.GenericResources.[].DiscreteResourceSpec: Kind="a" Value=1
    TaskTemplate.RestartPolicy: Condition="none" Delay=0 MaxAttempts=1 Window=1
    TaskTemplate.Placement: Constraints=["a"] MaxReplicas=1
    TaskTemplate.Placement.Preferences.[].Spread: SpreadDescriptor="a"
    TaskTemplate.Placement.Platforms.[]: Architecture="a" OS="a"
    TaskTemplate.Networks.[]: Target="a" Aliases=["a"] DriverOpts={"a":""}
    TaskTemplate.LogDriver: Name="a" Options={"a":""}
    Mode: Global={} GlobalJob={}
    Mode.Replicated: Replicas=0
    Mode.ReplicatedJob: MaxConcurrent=0 TotalCompletions=0
    UpdateConfig: Parallelism=1 Delay=1 FailureAction="continue" Monitor=0 MaxFailureRatio=1 Order="start-first"
    RollbackConfig: Parallelism=1 Delay=1 FailureAction="continue" Monitor=0 MaxFailureRatio=1 Order="start-first"
    Networks.[]: Target="a" Aliases=["a"] DriverOpts={"a":""}
    EndpointSpec: Mode="dnsrr"
    EndpointSpec.Ports.[]: Name="a" Protocol="udp" TargetPort=1 PublishedPort=1 PublishMode="host"
"#;

fn read(json: &Value) -> Result<wire::ServiceSpec, String> {
    service_spec(&Object::new(json).unwrap(), &Default::default()).map_err(|error| error.to_string())
}

/// Reads a service that has the object at `path`, with these members.
fn read_with(path: &str, members: Value) -> Result<wire::ServiceSpec, String> {
    let mut json = json!({ "TaskTemplate": { "ContainerSpec": {} } });
    let object = path.split_terminator('.').fold(&mut json, |outer, name| match name {
        "[]" => {
            *outer = json!([{}]);
            &mut outer[0]
        }
        name => &mut outer[name],
    });
    if object.is_null() {
        *object = json!({});
    }
    object.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
    read(&json)
}

#[test]
fn every_field_is_passed_on_or_refused_by_name() {
    for (path, fields) in FIELDS.lines().filter_map(|line| line.trim().split_once(": ")) {
        let path = path.replace("Container", "TaskTemplate.ContainerSpec");
        let without = read_with(&path, json!({})).unwrap();
        for (name, value) in fields.split(' ').map(|field| field.split_once('=').unwrap()) {
            match read_with(&path, json!({ name: value.parse::<Value>().unwrap() })) {
                Ok(with) => assert_ne!(with, without, "{path}.{name} is dropped"),
                Err(error) => {
                    let object = path.replace(".[]", "[0]");
                    assert!(error.starts_with(&format!("invalid {object}")), "{path}.{name}: {error}");
                }
            }
        }
    }
}

#[test]
fn networks_beside_the_task_are_not_dropped_for_those_in_it() {
    let with = |beside: &str| {
        let template = json!({ "ContainerSpec": {}, "Networks": [{ "Target": "a" }] });
        read(&json!({ "TaskTemplate": template, "Networks": [{ "Target": beside }] }))
    };
    with("a").unwrap();
    assert_eq!(with("b").unwrap_err(), "invalid Networks: add \"b\" to TaskTemplate.Networks");
}
