//! The property of the reader of services. See `docs/internals/testing.md`.

use fuzz_target::{Target, texts};
use proto::model::ServiceSpec;
use proto::wire;
use serde_json::Value;

use crate::answer::to_value;
use crate::read::{self, Object};
use crate::service;

pub const TARGETS: &[Target] =
    &[Target { name: "service-json", seeds: || texts(&[EVERY_FIELD]), check: round_trip }];

const EVERY_FIELD: &str = r#"{
"Name":"web","Mode":{"ReplicatedJob":{"MaxConcurrent":2,"TotalCompletions":5}},
"Labels":{"a":"","swarmd.schedule":"@daily","swarmd.schedule-timezone":"UTC","swarmd.schedule-overlap":"queue",
 "swarmd.schedule-missed":"skip","swarmd.rebalance":"on-join","swarmd.pinned-secrets":"s","swarmd.pinned-configs":"c",
 "swarmd.routes":"a.test/b:1,sticky c:2,tls=secret:s","swarmd.allow-from":"api:80 stack=s","swarmd.policy-mode":"audit",
 "swarmd.allow-egress":"10.0.0.0/8:53/udp","swarmd.egress-mode":"audit","swarmd.at-most-one":"true",
 "swarmd.replicas":"1..3","swarmd.scale-on":"cpu=70%","swarmd.scale-down-delay":"9s",
 "swarmd.privileged":"true","swarmd.devices":"/dev/a b/c=d"},
"UpdateConfig":{"Parallelism":2,"Delay":5,"FailureAction":"rollback","Monitor":0,"MaxFailureRatio":0.1,"Order":"start-first"},
"RollbackConfig":{"Parallelism":0},
"EndpointSpec":{"Mode":"dnsrr","Ports":[{"Name":"p","Protocol":"udp","TargetPort":53,"PublishedPort":54,"PublishMode":"host",
  "HostIP":"192.0.2.1","Allow":["192.0.2.0/24"]}]},
"TaskTemplate":{"ForceUpdate":3,"LogDriver":{"Name":"json-file","Options":{"a":""}},
 "Resources":{"Limits":{"NanoCPUs":1,"MemoryBytes":2,"Pids":3},"SwapBytes":0,"MemorySwappiness":0,
  "Reservations":{"NanoCPUs":4,"MemoryBytes":5,"GenericResources":[{"DiscreteResourceSpec":{"Kind":"gpu","Value":2}}]}},
 "RestartPolicy":{"Condition":"none","Delay":0,"MaxAttempts":2,"Window":7},
 "Placement":{"Constraints":["a==b"],"Preferences":[{"Spread":{"SpreadDescriptor":"c"}}],"MaxReplicas":1,
  "Platforms":[{"Architecture":"arm64","OS":"linux"}]},
 "Networks":[{"Target":"net","Aliases":["db"],"DriverOpts":{"a":""},"Addresses":["10.0.0.9"]}],
 "ContainerSpec":{"Image":"i","Labels":{"b":""},"Command":["c"],"Args":[""],"Hostname":"h","Env":["A="],"Dir":"/","User":"u",
  "Groups":["g"],"Privileges":{"SELinuxContext":{"Disable":true},"AppArmor":{"Mode":"disabled"},"NoNewPrivileges":true,
   "Seccomp":{"Mode":"custom","Profile":"e30="}},"Init":false,"TTY":true,"OpenStdin":true,
  "Secrets":[{"SecretID":"i","SecretName":"s","File":{"Name":"env:A","UID":"1","GID":"2","Mode":0}}],
  "Configs":[{"ConfigID":"i","ConfigName":"c","File":{"Name":"/c","UID":"0","GID":"0","Mode":292}}],
  "ReadOnly":true,"StopSignal":"INT","StopGracePeriod":0,"Hosts":["::1 h"],"Sysctls":{"net.a":""},"OomScoreAdj":-1,
  "DNSConfig":{"Nameservers":["::1"],"Search":["s"],"Options":["o"]},"CapabilityAdd":["A"],"CapabilityDrop":["B"],
  "Healthcheck":{"Test":["NONE"],"Interval":1,"Timeout":2,"Retries":3,"StartPeriod":4,"StartInterval":5},
  "Ulimits":[{"Name":"nofile","Soft":0,"Hard":-1}],
  "Mounts":[{"Type":"bind","Source":"/a","Target":"/b","ReadOnly":true,"Consistency":"cached",
    "BindOptions":{"Propagation":"rslave","NonRecursive":true,"CreateMountpoint":true,"ReadOnlyNonRecursive":true,
     "ReadOnlyForceRecursive":true}},
   {"Type":"volume","VolumeOptions":{"NoCopy":true,"Labels":{"l":""},"Subpath":"s","DriverConfig":{"Name":"local","Options":{"o":""}}}},
   {"Type":"tmpfs","TmpfsOptions":{"SizeBytes":1,"Mode":511,"Options":[["exec"],["uid","1"]]}}]}}}"#;

/// A spec is the same after it was inspected and sent again.
fn round_trip(input: &[u8]) -> Option<()> {
    let spec = parse(&serde_json::from_slice(input).ok()?)?;
    assert_eq!(parse(&to_value(service::spec(&spec))), Some(spec));
    Some(())
}

fn parse(json: &Value) -> Option<ServiceSpec> {
    read::service_spec(&Object::new(json).ok()?, &wire::ServiceSpec::default()).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_hold_for_edited_seeds() {
        TARGETS.iter().for_each(Target::test);
    }

    #[test]
    fn no_field_is_lost() {
        let sent: Value = serde_json::from_str(EVERY_FIELD).unwrap();
        let shown = to_value(service::spec(&parse(&sent).unwrap()));
        let mut members = vec![(String::new(), &sent)];
        while let Some((path, value)) = members.pop() {
            match value.as_object() {
                Some(object) => {
                    members.extend(object.iter().map(|(name, value)| (format!("{path}/{name}"), value)));
                }
                None => assert_eq!(shown.pointer(&path), Some(value), "{path}"),
            }
        }
    }
}
