//! Runs stories in an emulated guest if they need another kernel than this machine's (see
//! `scripts/guest/run`).

use std::path::Path;
use std::process::Command;

/// Runs the ignored stories of a module of the calling test program in a guest, one after the other. Does
/// nothing if the program already runs in a guest.
///
/// # Panics
///
/// Panics if a story fails.
pub fn run_ignored(module: &str) {
    // Captured output would be lost if the guest hangs.
    run_self(&["--ignored", "--nocapture", "--test-threads=1", module]);
}

/// Runs the calling program in a guest with these arguments, unless it already runs in one. Returns whether
/// it did.
///
/// # Panics
///
/// Panics if the program fails there.
pub fn run_self(arguments: &[&str]) -> bool {
    if in_guest() {
        return false;
    }
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/guest/run");
    let own = std::env::current_exe().unwrap_or_else(|error| panic!("no path of this program: {error}"));
    let status = Command::new(&script)
        .args(["-m", "4G", "-t", "1700", "--"])
        .arg(own)
        .args(arguments)
        .status()
        .unwrap_or_else(|error| panic!("cannot run {}: {error}", script.display()));
    assert!(status.success(), "in the guest: {status}");
    true
}

/// Returns whether this program runs in a guest.
pub fn in_guest() -> bool {
    std::env::var_os("IN_GUEST").is_some()
}
