//! Checks what the profile allows, and compares it with the kernel's system calls and with Docker's profile.

use serde_json::{Value, json};

use super::super::capabilities::effective;
use super::*;

/// The architectures of Docker's profile for which there are builds.
const ARCHITECTURES: [&str; 5] = ["amd64", "x86", "x32", "arm64", "arm"];
const AF_INET: u64 = 2;
const AF_MAX: u64 = 46;
const CLONE_NEWUSER: u64 = 0x1000_0000;
const ADDR_NO_RANDOMIZE: u64 = 0x4_0000;

fn defaults() -> BTreeSet<String> {
    effective(&[], &[]).unwrap()
}

fn with(capability: &str) -> BTreeSet<String> {
    effective(&[capability.to_owned()], &[]).unwrap()
}

/// The names in seccomp.txt.
fn listed() -> impl Iterator<Item = &'static str> {
    CALLS.lines().filter(|line| !line.starts_with(['#', '['])).flat_map(str::split_whitespace)
}

/// Returns whether a container with these capabilities may make a call.
fn allows(profile: &Value, capabilities: &BTreeSet<String>, name: &str, arguments: &[u64]) -> bool {
    profile["syscalls"].as_array().unwrap().iter().any(|rule| {
        rule["action"] == "SCMP_ACT_ALLOW"
            && contains(&rule["names"], name)
            && applies(rule, capabilities)
            && rule["args"].as_array().into_iter().flatten().all(|argument| holds(argument, arguments))
    })
}

fn contains(list: &Value, name: &str) -> bool {
    list.as_array().is_some_and(|list| list.iter().any(|one| one.as_str() == Some(name)))
}

/// Docker's file has the rules for all containers, each with the conditions under which it applies.
fn applies(rule: &Value, capabilities: &BTreeSet<String>) -> bool {
    let (includes, excludes) = (&rule["includes"], &rule["excludes"]);
    let has = |capability: &Value| capability.as_str().is_some_and(|name| capabilities.contains(name));
    includes["caps"].as_array().into_iter().flatten().all(has)
        && !excludes["caps"].as_array().into_iter().flatten().any(has)
        && (includes["arches"].is_null()
            || ARCHITECTURES.iter().any(|name| contains(&includes["arches"], name)))
}

fn holds(argument: &Value, arguments: &[u64]) -> bool {
    let number = |key: &str| argument[key].as_u64().unwrap_or_default();
    let (given, value) = (arguments[usize::try_from(number("index")).unwrap()], number("value"));
    match argument["op"].as_str().unwrap() {
        "SCMP_CMP_EQ" => given == value,
        "SCMP_CMP_LT" => given < value,
        "SCMP_CMP_GT" => given > value,
        "SCMP_CMP_MASKED_EQ" => given & value == number("valueTwo"),
        other => panic!("{other} is unknown"),
    }
}

#[test]
fn dangerous_calls_are_refused_and_common_ones_allowed() {
    let capabilities = defaults();
    let profile = json!(profile(&capabilities));
    for (name, arguments, expected) in [
        ("execve", [0], true),
        // The kernel makes this call in a program that somebody traces.
        ("uretprobe", [0], true),
        ("socket", [AF_INET], true),
        ("socket", [AF_ALG], false),
        ("socket", [1 << 32 | AF_ALG], false),
        ("socket", [AF_ALG + 1], true),
        ("socket", [AF_VSOCK], false),
        ("socket", [AF_VSOCK + 1], true),
        ("socket", [AF_MAX - 1], true),
        ("socket", [1 << 32 | (AF_MAX - 1)], false),
        ("clone", [0], true),
        ("clone", [CLONE_NEWUSER], false),
        ("personality", [0], true),
        ("personality", [ADDR_NO_RANDOMIZE], false),
        ("mount", [0], false),
        ("unshare", [0], false),
        ("io_uring_setup", [0], false),
        ("keyctl", [0], false),
        ("bpf", [0], false),
        ("reboot", [0], false),
    ] {
        assert_eq!(allows(&profile, &capabilities, name, &arguments), expected, "{name} {arguments:?}");
    }
}

#[test]
fn capabilities_allow_their_system_calls() {
    let none = allowed(&BTreeSet::new());
    let chroot = allowed(&BTreeSet::from(["CAP_SYS_CHROOT".to_owned()]));
    assert_eq!(chroot.difference(&none).collect::<Vec<_>>(), [&"chroot"]);
    let admin = with("SYS_ADMIN");
    let profile = json!(profile(&admin));
    assert!(allows(&profile, &admin, "mount", &[0]) && allows(&profile, &admin, "clone3", &[0]));
    assert!(!allows(&profile, &admin, "reboot", &[0]) && !allows(&profile, &admin, "socket", &[AF_ALG]));
}

/// Fails on a machine with the headers of a newer kernel than any before: then somebody has to look up what Docker does
/// with the new calls.
#[test]
fn each_system_call_of_the_kernel_is_decided() {
    let by_arguments = ["socket", "personality", "clone"];
    let decided: BTreeSet<&str> = listed().chain(by_arguments).collect();
    let paths = ["/usr/include/x86_64-linux-gnu/asm/unistd_64.h", "/usr/include/asm/unistd_64.h"];
    let headers = paths.iter().find_map(|path| std::fs::read_to_string(path).ok());
    let headers = headers.expect("the kernel's headers are needed: install linux-libc-dev");
    let names =
        headers.lines().filter_map(|line| line.strip_prefix("#define __NR_")?.split_whitespace().next());
    let undecided: Vec<&str> = names.filter(|name| !decided.contains(name)).collect();
    assert!(
        undecided.is_empty(),
        "add these calls to seccomp.txt as Docker's profile has them: {undecided:?}"
    );
}

/// `make seccomp PROFILE=<file>`, with Docker's newest `default.json`.
#[test]
#[ignore = "needs Docker's profile"]
fn docker_allows_the_same() {
    let path =
        std::env::var("SWARMD_SECCOMP_PROFILE").expect("SWARMD_SECCOMP_PROFILE names Docker's profile");
    let docker: Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    let of_docker = docker["syscalls"].as_array().unwrap().iter().filter(|rule| {
        let architectures = &rule["includes"]["arches"];
        architectures.is_null() || ARCHITECTURES.iter().any(|name| contains(architectures, name))
    });
    let names = of_docker.flat_map(|rule| rule["names"].as_array().unwrap());
    let ours: Vec<&str> = listed().collect();
    let names: BTreeSet<&str> = names.filter_map(Value::as_str).chain(ours).collect();
    let sections = CALLS.lines().filter_map(|line| line.strip_prefix("[CAP_")?.strip_suffix(']'));
    let mut differences = Vec::new();
    for capabilities in sections.map(with).chain([defaults()]) {
        let ours = json!(profile(&capabilities));
        for name in &names {
            let arguments = match *name {
                "socket" => (0..AF_MAX).collect(),
                "personality" => [&PERSONALITIES[..], &[ADDR_NO_RANDOMIZE]].concat(),
                "clone" => vec![0, CLONE_NEWUSER],
                _ => vec![0],
            };
            for argument in arguments {
                let allowed = allows(&docker, &capabilities, name, &[argument]);
                if allowed != allows(&ours, &capabilities, name, &[argument]) {
                    differences.push(format!(
                        "{name}({argument}): Docker allows it: {allowed}, with {capabilities:?}"
                    ));
                }
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
