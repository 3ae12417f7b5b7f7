//! The seccomp profile of containers, which is Docker's default.
//!
//! It is a list of allowed system calls, so new ones of the kernel are refused until they are added. `seccomp.txt` has
//! the list, and this module the rules for calls whose arguments matter. The OCI runtime ignores names that it does not
//! know.

pub(super) mod custom;
mod x32;

use std::collections::BTreeSet;

use serde_json::{Value, json};

const CALLS: &str = include_str!("seccomp.txt");

/// `EPERM`, the error of refused calls.
const REFUSED: u32 = 1;
/// `ENOSYS`, the error of clone3, whose flags a filter cannot read. The C library then uses clone instead.
const UNKNOWN: u32 = 38;
/// The `CLONE_NEW*` flags. New namespaces need `CAP_SYS_ADMIN`.
const NEW_NAMESPACES: u64 = 0x7E02_0000;
/// Sockets to the kernel's cryptography. Containers need none, and with one a program could write to files that it can
/// only read, on kernels without the fix for CVE-2026-31431.
const AF_ALG: u64 = 38;
/// Sockets between a virtual machine and its host.
const AF_VSOCK: u64 = 40;
/// The allowed address families above `AF_ALG`, as the first of each aligned block and its size. Linux 6.18 has none
/// above 45. One rule for each family would add 8 ms to the start of each container.
const HIGHER_FAMILIES: [(u64, u64); 4] = [(AF_ALG + 1, 1), (AF_VSOCK + 1, 1), (42, 2), (44, 4)];
/// The allowed arguments of personality: `PER_LINUX`, `PER_LINUX32`, both with `UNAME26`, and the one that only reads
/// it.
const PERSONALITIES: [u64; 5] = [0, 8, 0x2_0000, 0x2_0008, 0xFFFF_FFFF];

/// The profile for a container with `capabilities` (`CAP_…`).
pub(super) fn profile(capabilities: &BTreeSet<String>) -> Value {
    let mut rules = vec![json!({"names": allowed(capabilities), "action": "SCMP_ACT_ALLOW"})];
    // A call is allowed if one rule allows it, so a rule for each refused family would allow the other one. A rule for all
    // greater values would allow both: the filter compares 64 bits, and the kernel reads only the lower 32.
    rules.push(allow_if("socket", json!({"index": 0, "value": AF_ALG, "op": "SCMP_CMP_LT"})));
    for (first, count) in HIGHER_FAMILIES {
        let in_block =
            json!({"index": 0, "value": !(count - 1), "valueTwo": first, "op": "SCMP_CMP_MASKED_EQ"});
        rules.push(allow_if("socket", in_block));
    }
    for personality in PERSONALITIES {
        rules.push(allow_if("personality", json!({"index": 0, "value": personality, "op": "SCMP_CMP_EQ"})));
    }
    if !capabilities.contains("CAP_SYS_ADMIN") {
        let no_namespaces =
            json!({"index": 0, "value": NEW_NAMESPACES, "valueTwo": 0, "op": "SCMP_CMP_MASKED_EQ"});
        rules.push(allow_if("clone", no_namespaces));
        rules.push(json!({"names": ["clone3"], "action": "SCMP_ACT_ERRNO", "errnoRet": UNKNOWN}));
    }
    json!({
        "defaultAction": "SCMP_ACT_ERRNO",
        "defaultErrnoRet": REFUSED,
        "architectures": architectures(),
        "syscalls": rules,
    })
}

fn allow_if(name: &str, argument: Value) -> Value {
    json!({"names": [name], "action": "SCMP_ACT_ALLOW", "args": [argument]})
}

fn allowed(capabilities: &BTreeSet<String>) -> BTreeSet<&'static str> {
    let mut open = true;
    let mut names = BTreeSet::new();
    for line in CALLS.lines().filter(|line| !line.starts_with('#')) {
        match line.strip_prefix('[').and_then(|line| line.strip_suffix(']')) {
            Some(capability) => open = capabilities.contains(capability),
            None if open => names.extend(line.split_whitespace()),
            None => {}
        }
    }
    names
}

fn architectures() -> &'static [&'static str] {
    match std::env::consts::ARCH {
        "x86_64" if x32::may_be_enabled() => &["SCMP_ARCH_X86_64", "SCMP_ARCH_X86", "SCMP_ARCH_X32"],
        // The filter kills a program that makes a call of an architecture that is not listed.
        "x86_64" => &["SCMP_ARCH_X86_64", "SCMP_ARCH_X86"],
        "aarch64" => &["SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM"],
        _ => &[],
    }
}

#[cfg(test)]
mod tests;
