//! Turns a seccomp profile in Docker's JSON into that of one container on this machine.
//!
//! Docker's format is that of the OCI with conditions: a rule may depend on the architecture, the capabilities and the kernel.

use std::collections::BTreeSet;

use oci_spec::runtime::{
    Arch, LinuxSeccomp, LinuxSeccompAction, LinuxSeccompArg, LinuxSeccompFilterFlag, LinuxSeccompOperator,
};
use serde::Deserialize;
use serde::de::{IntoDeserializer, value};

use crate::runtime::spec::kernel;
use crate::{Error, go_json};

/// Go writes `null` for an empty list.
type List<T> = Option<Vec<T>>;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Profile {
    default_action: LinuxSeccompAction,
    default_errno_ret: Option<u32>,
    architectures: List<String>,
    arch_map: List<Architecture>,
    flags: List<LinuxSeccompFilterFlag>,
    listener_path: Option<String>,
    syscalls: List<Rule>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Architecture {
    architecture: String,
    sub_architectures: List<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rule {
    name: Option<String>,
    names: List<String>,
    action: LinuxSeccompAction,
    errno_ret: Option<u32>,
    args: List<Argument>,
    includes: Option<Condition>,
    excludes: Option<Condition>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Argument {
    #[serde(default)]
    index: u8,
    #[serde(default)]
    value: u64,
    #[serde(default)]
    value_two: u64,
    op: LinuxSeccompOperator,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Condition {
    caps: List<String>,
    arches: List<String>,
    min_kernel: Option<String>,
}

/// The facts on which the rules depend.
struct Facts<'a> {
    /// The names of the architecture in Go and in libseccomp.
    architecture: (&'a str, &'a str),
    capabilities: &'a BTreeSet<String>,
    kernel: kernel::Version,
}

pub(in crate::runtime::spec) fn profile(
    text: &str,
    capabilities: &BTreeSet<String>,
) -> Result<LinuxSeccomp, Error> {
    let architecture = match std::env::consts::ARCH {
        "x86_64" => ("amd64", "SCMP_ARCH_X86_64"),
        "aarch64" => ("arm64", "SCMP_ARCH_AARCH64"),
        other => (other, ""),
    };
    let facts = Facts { architecture, capabilities, kernel: kernel::version() };
    convert(text, &facts).map_err(|reason| Error::config("seccomp profile", reason))
}

fn convert(text: &str, facts: &Facts<'_>) -> Result<LinuxSeccomp, String> {
    let profile: Profile = go_json::from_slice(text.as_bytes()).map_err(|error| error.to_string())?;
    if profile.listener_path.is_some_and(|path| !path.is_empty()) {
        return Err(
            "listenerPath would give a socket of the node control over the container; remove it".into()
        );
    }
    let (mut architectures, map) =
        (profile.architectures.unwrap_or_default(), profile.arch_map.unwrap_or_default());
    if !architectures.is_empty() && !map.is_empty() {
        return Err("it has both architectures and archMap; keep one".into());
    }
    if let Some(own) = map.into_iter().find(|entry| entry.architecture == facts.architecture.1) {
        architectures.push(own.architecture);
        architectures.extend(own.sub_architectures.unwrap_or_default());
    }
    let mut rules = Vec::new();
    for rule in profile.syscalls.unwrap_or_default() {
        let applies = rule.includes.unwrap_or_default().holds_fully(facts)?
            & !rule.excludes.unwrap_or_default().holds_partly(facts)?;
        let name = rule.name.filter(|name| !name.is_empty());
        let names = Vec::from_iter(name.into_iter().chain(rule.names.unwrap_or_default()));
        if applies && !names.is_empty() {
            let mut syscall = super::rule(names, rule.action);
            syscall
                .set_errno_ret(rule.errno_ret)
                .set_args(Some(rule.args.iter().flatten().map(Argument::to_oci).collect()));
            rules.push(syscall);
        }
    }
    // Only the names that apply to this machine must be known.
    let architectures = architectures.into_iter().map(|name| Arch::deserialize(name.into_deserializer()));
    let architectures =
        architectures.collect::<Result<_, value::Error>>().map_err(|error| error.to_string())?;
    let mut seccomp = LinuxSeccomp::default();
    seccomp
        .set_default_action(profile.default_action)
        .set_default_errno_ret(profile.default_errno_ret)
        .set_architectures(Some(architectures))
        .set_flags(profile.flags)
        .set_syscalls(Some(rules));
    Ok(seccomp)
}

impl Argument {
    fn to_oci(&self) -> LinuxSeccompArg {
        super::argument(self.index.into(), self.op, self.value, self.value_two)
    }
}

impl Condition {
    fn holds_fully(&self, facts: &Facts<'_>) -> Result<bool, String> {
        Ok(self.parts(facts)?.into_iter().all(|holds| holds))
    }

    fn holds_partly(&self, facts: &Facts<'_>) -> Result<bool, String> {
        Ok(self.parts(facts)?.contains(&true))
    }

    /// The outcome of each capability, of the list of architectures, and of the kernel's version.
    fn parts(&self, facts: &Facts<'_>) -> Result<Vec<bool>, String> {
        let mut parts =
            Vec::from_iter(self.caps.iter().flatten().map(|name| facts.capabilities.contains(name)));
        if let Some(arches) = self.arches.as_ref().filter(|arches| !arches.is_empty()) {
            parts.push(arches.iter().any(|name| name == facts.architecture.0));
        }
        if let Some(text) = self.min_kernel.as_ref().filter(|text| !text.is_empty()) {
            let least = kernel::parse(text)
                .ok_or_else(|| format!("minKernel {text:?} is not a version such as 4.8"))?;
            parts.push(facts.kernel >= least);
        }
        Ok(parts)
    }
}

#[cfg(any(test, feature = "fuzzing"))]
const EXAMPLE: &str = r#"{"defaultAction":"SCMP_ACT_ERRNO","defaultErrnoRet":1,
"archMap":[{"architecture":"SCMP_ARCH_X86_64","subArchitectures":["SCMP_ARCH_X86"]},{"architecture":"SCMP_ARCH_S390X","subArchitectures":null}],
"syscalls":[{"name":"read","action":"SCMP_ACT_ALLOW","args":null,"includes":{},"excludes":{}},
{"names":["mount"],"action":"SCMP_ACT_ALLOW","includes":{"caps":["CAP_SYS_ADMIN"]}},
{"names":["clone"],"action":"SCMP_ACT_ALLOW","args":[{"index":0,"value":2,"op":"SCMP_CMP_MASKED_EQ"}],
 "excludes":{"caps":["CAP_SYS_ADMIN"],"arches":["s390x"]}},
{"names":["arch_prctl"],"action":"SCMP_ACT_ALLOW","includes":{"arches":["amd64","x32"]}},
{"names":["ptrace"],"action":"SCMP_ACT_ALLOW","includes":{"minKernel":"4.8"}}]}"#;

/// The result has no conditions left, so it is the same after another conversion.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) const SECCOMP_PROFILES: fuzz_target::Target = fuzz_target::Target {
    name: "seccomp-profiles",
    seeds: || fuzz_target::texts(&[EXAMPLE]),
    check: |input| {
        let once = profile(str::from_utf8(input).ok()?, &BTreeSet::new()).ok()?;
        assert_eq!(profile(&serde_json::to_string(&once).ok()?, &BTreeSet::new()).ok(), Some(once));
        Some(())
    },
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_depend_on_architecture_capabilities_and_kernel() {
        let (amd64, s390x) = (("amd64", "SCMP_ARCH_X86_64"), ("s390x", "SCMP_ARCH_S390X"));
        for (architecture, capability, kernel, architectures, calls) in [
            (amd64, "CAP_KILL", (4, 14), 2, "read clone arch_prctl ptrace"),
            (amd64, "CAP_SYS_ADMIN", (4, 4), 2, "read mount arch_prctl"),
            (s390x, "CAP_KILL", (6, 1), 1, "read ptrace"),
        ] {
            let facts = Facts { architecture, capabilities: &[capability.to_owned()].into(), kernel };
            let profile = serde_json::json!(convert(EXAMPLE, &facts).unwrap());
            let names =
                profile["syscalls"].as_array().unwrap().iter().map(|rule| rule["names"][0].as_str().unwrap());
            assert_eq!(Vec::from_iter(names).join(" "), calls);
            assert_eq!(profile["architectures"].as_array().unwrap().len(), architectures);
        }
    }

    #[test]
    fn a_wrong_field_is_named() {
        for (text, named) in [
            ("{}".to_owned(), "defaultAction"),
            (EXAMPLE.replace("4.8", "new"), "minKernel"),
            (EXAMPLE.replacen('{', r#"{"listenerPath":"/a","#, 1), "listenerPath"),
            (EXAMPLE.replacen('{', r#"{"architectures":["a"],"#, 1), "archMap"),
        ] {
            assert!(profile(&text, &BTreeSet::new()).unwrap_err().to_string().contains(named), "{text}");
        }
    }
}
