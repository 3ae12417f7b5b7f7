//! Shortens the error of a container that does not start to its reason, in one line.

use tonic::Status;

use crate::runtime::Error;
use crate::runtime::client::{failed, lost};

/// Texts that containerd, its shim and the OCI runtime put before the reason, the outermost first.
const PREFIXES: [&str; 10] = [
    "failed to create shim task: ",
    "failed to start shim: ",
    "OCI runtime create failed: ",
    "OCI runtime start failed: ",
    "OCI runtime exec failed: ",
    "exec failed: ",
    "runc create failed: ",
    "runc did not terminate successfully: ",
    "unable to start container process: ",
    "error during container init: ",
];
const SUFFIX: &str = ": unknown";

pub(super) fn not_started(status: Status) -> Error {
    if lost(&status) {
        return failed("start the container")(status);
    }
    Error::Start { reason: with_flag(reason(status.message())) }
}

/// Names the setting of the service where the OCI runtime only says which of its steps has failed.
fn with_flag(reason: String) -> String {
    if reason.starts_with("error setting rlimit") {
        return format!("a --ulimit is above what this node allows: {reason}");
    }
    if reason.starts_with("open /proc/sys/") || reason.starts_with("sysctl ") {
        return format!("a --sysctl cannot be set in a container on this node: {reason}");
    }
    if reason.starts_with("sethostname: invalid argument") {
        return "--hostname has more than 64 characters once its placeholders are filled in: shorten it"
            .to_owned();
    }
    reason
}

fn reason(message: &str) -> String {
    let mut text = message.trim();
    while let Some(shorter) = PREFIXES.iter().find_map(|prefix| text.strip_prefix(prefix)) {
        text = shorter.trim_start();
    }
    let text = text.strip_suffix(SUFFIX).unwrap_or(text);
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_is_shortened_to_its_reason() {
        let message = "failed to create shim task: OCI runtime create failed: runc create failed: unable to start \
                       container process: exec: \"foo\": executable file not found in $PATH: unknown";
        assert_eq!(reason(message), r#"exec: "foo": executable file not found in $PATH"#);
        assert_eq!(reason("something\nelse"), "something else");
        assert!(
            with_flag("sethostname: invalid argument".to_owned()).starts_with("--hostname has more than 64")
        );
    }
}
