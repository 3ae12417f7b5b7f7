//! The seccomp profile of containers, which is Docker's default.
//!
//! It is a list of allowed system calls, so new ones of the kernel are refused until they are added. `seccomp.txt` has
//! the list, and this module the rules for calls whose arguments matter. The OCI runtime ignores names that it does not
//! know.

pub(super) mod custom;
mod x32;

use std::collections::BTreeSet;

use oci_spec::runtime::LinuxSeccompAction::{self, ScmpActAllow, ScmpActErrno};
use oci_spec::runtime::LinuxSeccompOperator::{self, ScmpCmpEq, ScmpCmpLt, ScmpCmpMaskedEq};
use oci_spec::runtime::{Arch, LinuxSeccomp, LinuxSeccompArg, LinuxSeccompArgBuilder, LinuxSyscall};

use super::BUILDS;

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
pub(super) fn profile(capabilities: &BTreeSet<String>) -> LinuxSeccomp {
    let mut rules = vec![rule(allowed(capabilities), ScmpActAllow)];
    // A call is allowed if one rule allows it, so a rule for each refused family would allow the other one. A rule for all
    // greater values would allow both: the filter compares 64 bits, and the kernel reads only the lower 32.
    rules.push(allow_if("socket", ScmpCmpLt, AF_ALG, 0));
    for (first, count) in HIGHER_FAMILIES {
        rules.push(allow_if("socket", ScmpCmpMaskedEq, !(count - 1), first));
    }
    rules.extend(PERSONALITIES.map(|personality| allow_if("personality", ScmpCmpEq, personality, 0)));
    if !capabilities.contains("CAP_SYS_ADMIN") {
        rules.push(allow_if("clone", ScmpCmpMaskedEq, NEW_NAMESPACES, 0));
        let mut clone3 = rule(["clone3"], ScmpActErrno);
        clone3.set_errno_ret(Some(UNKNOWN));
        rules.push(clone3);
    }
    let mut profile = LinuxSeccomp::default();
    profile
        .set_default_action(ScmpActErrno)
        .set_default_errno_ret(Some(REFUSED))
        .set_architectures(Some(architectures()))
        .set_syscalls(Some(rules));
    profile
}

fn rule(names: impl IntoIterator<Item = impl Into<String>>, action: LinuxSeccompAction) -> LinuxSyscall {
    let mut rule = LinuxSyscall::default();
    rule.set_names(names.into_iter().map(Into::into).collect()).set_action(action);
    rule
}

/// Allows a call if its first argument compares to the values as `operator` says.
fn allow_if(name: &str, operator: LinuxSeccompOperator, value: u64, value_two: u64) -> LinuxSyscall {
    let mut rule = rule([name], ScmpActAllow);
    rule.set_args(Some(vec![argument(0, operator, value, value_two)]));
    rule
}

fn argument(index: usize, operator: LinuxSeccompOperator, value: u64, value_two: u64) -> LinuxSeccompArg {
    let argument =
        LinuxSeccompArgBuilder::default().index(index).op(operator).value(value).value_two(value_two);
    argument.build().expect(BUILDS)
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

fn architectures() -> Vec<Arch> {
    match std::env::consts::ARCH {
        "x86_64" if x32::may_be_enabled() => vec![Arch::ScmpArchX86_64, Arch::ScmpArchX86, Arch::ScmpArchX32],
        // The filter kills a program that makes a call of an architecture that is not listed.
        "x86_64" => vec![Arch::ScmpArchX86_64, Arch::ScmpArchX86],
        "aarch64" => vec![Arch::ScmpArchAarch64, Arch::ScmpArchArm],
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests;
