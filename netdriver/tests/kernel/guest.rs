//! Runs the tests that need a kernel with ESP, SCTP or WireGuard in a virtual machine with such a kernel.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

/// The modules whose ignored tests run in the virtual machine.
const MODULES: [&str; 4] = ["encryption::", "sctp::", "stacked::", "wireguard::"];

#[test]
fn in_a_guest() {
    if std::env::var_os("IN_GUEST").is_some() {
        return;
    }
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/guest/run");
    let mut guest = Command::new(script)
        .args(["-m", "2G", "-t", "570", "--"])
        .arg(std::env::current_exe().unwrap())
        .args(["--ignored", "--test-threads=2"])
        .args(MODULES)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut passed = Vec::new();
    for line in BufReader::new(guest.stdout.take().unwrap()).split(b'\n') {
        let line = String::from_utf8_lossy(&line.unwrap()).trim_end().to_owned();
        println!("{line}");
        passed.extend(line.strip_suffix(" ... ok").map(str::to_owned));
    }
    let status = guest.wait().unwrap();
    assert!(status.success(), "in the guest: {status}");
    // A test program also succeeds if its filters match no test.
    for module in MODULES {
        let name = format!("test {module}");
        assert!(passed.iter().any(|line| line.contains(&name)), "no test of {module} has run in the guest");
    }
}
