//! Shortens the error of a container that does not start to its reason, in one line.

use tonic::Status;

use crate::Error;
use crate::containerd::{failed, is_shim_gone, lost};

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
    Error::Start { reason: with_flag(in_words_of_runc(reason(status.message()))) }
}

/// Docker's clients and the exit codes 126 and 127 depend on runc's words for a program that cannot be executed. crun has others.
fn in_words_of_runc(reason: String) -> String {
    if reason.starts_with("exec: ") && reason.ends_with(": is a directory") {
        return reason + ": permission denied";
    }
    let parts = reason.split_once(" `").and_then(|(subject, rest)| Some((subject, rest.rsplit_once('`')?)));
    let Some((subject, (program, rest))) = parts else { return reason };
    let cause = if subject.ends_with("executable file") && program.contains('/') {
        format!("stat {program}: no such file or directory")
    } else if subject.ends_with("executable file") {
        "executable file not found in $PATH".to_owned()
    } else if rest.contains("is not executable") || rest.contains("is not a regular file") {
        "permission denied".to_owned()
    } else {
        return reason;
    };
    format!("exec: {program:?}: {cause}")
}

/// Names the setting of the service where the OCI runtime only says which of its steps has failed.
fn with_flag(reason: String) -> String {
    if is_shim_gone(&reason) {
        return "the container's shim was killed".to_owned();
    }
    if reason.starts_with("error setting rlimit") || reason.starts_with("setrlimit") {
        let flag = ulimit_in(&reason).map_or("a --ulimit".into(), |name| format!("--ulimit {name}"));
        return format!("{flag} is above what this node allows: {reason}");
    }
    if reason.starts_with("open /proc/sys/") || reason.starts_with("sysctl ") {
        return format!("a --sysctl cannot be set in a container on this node: {reason}");
    }
    if reason.contains("keyring") && reason.contains("quota exceeded") {
        return format!(
            "each container needs a key: raise kernel.keys.maxkeys on this node's host: {reason}"
        );
    }
    if reason.starts_with("sethostname: invalid argument") {
        return "--hostname has more than 64 characters once its placeholders are filled in: shorten it"
            .to_owned();
    }
    reason
}

/// runc gives the number of the resource, as in `asm-generic/resource.h`.
fn ulimit_in(reason: &str) -> Option<&'static str> {
    const NAMES: &str =
        "cpu fsize data stack core rss nproc nofile memlock as locks sigpending msgqueue nice rtprio rttime";
    let (number, _) = reason.split_once("rlimit type ")?.1.split_once(':')?;
    NAMES.split(' ').nth(number.parse().ok()?)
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
    use crate::Verdict;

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

    #[test]
    fn a_limit_that_is_too_high_is_named() {
        let reason =
            "error setting rlimits for ready process: error setting rlimit type 8: operation not permitted";
        assert!(with_flag(reason.into()).starts_with("--ulimit memlock is above what this node allows"));
    }

    #[test]
    fn a_dead_shim_fails_a_start_but_not_the_cleanup_before_it() {
        let closed = || Status::unknown("failed to delete task: ttrpc: closed");
        assert_eq!(not_started(closed()).verdict(), Verdict::Fail);
        assert_eq!(failed("remove the task")(closed()).verdict(), Verdict::Retry);
    }

    #[test]
    fn crun_reports_a_bad_program_in_the_words_of_runc() {
        for (crun, runc) in [
            (
                "executable file `foo` not found in $PATH: No such file or directory",
                r#"exec: "foo": executable file not found in $PATH"#,
            ),
            (
                "the path `/etc` is not a regular file: Operation not permitted",
                r#"exec: "/etc": permission denied"#,
            ),
            ("mount `/a`: Invalid argument", "mount `/a`: Invalid argument"),
        ] {
            assert_eq!(in_words_of_runc(crun.to_owned()), runc);
        }
    }
}
