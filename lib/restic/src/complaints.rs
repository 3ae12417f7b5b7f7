//! Reads restic's error output, and decides what has failed and whether its retries are worth waiting for.
//!
//! Exit codes tell few failures apart, and only since 0.17. So this goes by the text.

use serde_json::Value;

use crate::error::{Error, ErrorKind};

const MAX_DETAIL_CHARS: usize = 400;
/// restic's pauses grow, and reach this length after about a minute of failures.
const MAX_RETRY_PAUSE_SECONDS: f32 = 30.0;
/// The exit code of a backup that lacks some files. Other commands give it other meanings.
const INCOMPLETE: i32 = 3;

/// Parts of messages, in lower case. Causes come before their consequences, and the first match counts.
const SIGNS: &[(ErrorKind, &[&str])] = &[
    (ErrorKind::Full, &["no space left", "quota exceeded", "minimum free drive", "insufficient storage"]),
    (ErrorKind::NotInstalled, &["executable file not found"]),
    (ErrorKind::Untrusted, &["x509:", "host key verification failed"]),
    (
        ErrorKind::WrongCredentials,
        &["signature we calculated", "access key id", "access denied", "permission denied", "forbidden"],
    ),
    (ErrorKind::WrongKey, &["wrong password"]),
    (ErrorKind::AlreadyExists, &["already initialized", "config file already exists"]),
    (ErrorKind::Locked, &["already locked"]),
    (
        ErrorKind::Unreachable,
        &[
            "dial tcp",
            "connect to host",
            "could not resolve",
            "connection reset",
            "connection lost",
            "connection closed",
            "broken pipe",
            "timeout",
            "timed out",
            "ssh command exited",
            "service unavailable",
            "bad gateway",
            "reduce your request rate",
        ],
    ),
    (
        ErrorKind::Damaged,
        &[
            "ciphertext verification failed",
            "invalid data returned",
            "no matching id",
            "not found in",
            "repository already contains",
            "unexpected file size",
        ],
    ),
    (ErrorKind::NotFound, &["does not exist", "no such file"]),
];

/// The kind of call, which changes the meaning of some complaints.
#[derive(Clone, Default)]
pub(crate) enum Work {
    Backup,
    /// It has the path of the folder that is filled.
    Restore(String),
    #[default]
    Other,
}

#[derive(Default)]
pub(crate) struct Complaints {
    work: Work,
    /// The most telling line so far, with its position in [`SIGNS`].
    best: Option<(usize, Error)>,
    /// The files whose SELinux label restic has tried to remove.
    kept_labels: usize,
    /// The number of errors, as restic gives it at the end of a restore.
    total: Option<usize>,
}

impl Complaints {
    pub(crate) fn about(work: Work) -> Self {
        Self { work, ..Self::default() }
    }

    /// Notes a line. Fails if restic announces a retry that is not worth waiting for.
    pub(crate) fn note(&mut self, line: &str) -> Result<(), Error> {
        let text = message_in(line);
        let is_local = matches!(&self.work, Work::Restore(folder) if text.contains(folder.as_str()));
        if is_local && text.contains("xattr.LRemove ") && text.contains(" security.selinux: ") {
            self.kept_labels += 1;
            return Ok(());
        }
        self.total = total_in(&text).or(self.total);

        let (rank, error) = if is_local { classify_local(&text) } else { classify(&text) };
        if let Some((_, rest)) = text.split_once("retrying after ") {
            let (pause, cause) = rest.split_once(": ").unwrap_or_default();
            let may_pass = matches!(error.kind, ErrorKind::Unreachable | ErrorKind::Other);
            let has_ever_answered = !text.contains("<config/");
            let is_worth_it = may_pass && has_ever_answered && is_short(pause);
            return if is_worth_it { Ok(()) } else { Err(Error::new(error.kind, abridged(cause))) };
        }

        if !text.is_empty() && self.best.as_ref().is_none_or(|(best, _)| rank < *best) {
            self.best = Some((rank, error));
        }
        Ok(())
    }

    /// restic 0.17 removes the attributes that a snapshot lacks, and SELinux lets nobody remove a label.
    pub(crate) fn are_harmless(&self) -> bool {
        self.kept_labels > 0 && self.total == Some(self.kept_labels)
    }

    /// `exit_code` is `None` after a signal.
    pub(crate) fn into_error(self, exit_code: Option<i32>) -> Error {
        let is_backup = matches!(self.work, Work::Backup);
        match (self.best, exit_code) {
            (_, None) => Error::new(ErrorKind::Other, "it was killed, perhaps for lack of memory"),
            (Some((_, error)), Some(INCOMPLETE)) if is_backup => {
                Error { kind: ErrorKind::Incomplete, ..error }
            }
            (Some((_, error)), Some(_)) => error,
            (None, Some(code)) => Error::new(ErrorKind::Other, format!("exit code {code}")),
        }
    }
}

fn classify(text: &str) -> (usize, Error) {
    let lower = text.to_lowercase();
    let Some(rank) =
        SIGNS.iter().position(|(_, signs)| signs.iter().any(|sign| contains_phrase(&lower, sign)))
    else {
        let is_remark = !lower.contains("fatal") && !lower.contains("error");
        return (SIGNS.len() + usize::from(is_remark), Error::new(ErrorKind::Other, abridged(text)));
    };

    let kind = match SIGNS[rank].0 {
        // Another restic has removed its lock since this one has listed it.
        ErrorKind::NotFound if lower.contains("load(<lock/") => ErrorKind::Locked,
        // Only a missing config means that there is no repository.
        ErrorKind::NotFound if !lower.contains("config file") && !lower.contains("<config/") => {
            ErrorKind::Damaged
        }
        kind => kind,
    };
    (rank, Error::new(kind, abridged(text)))
}

/// A complaint about a file of this machine says nothing about the storage, so it ranks behind all that do.
fn classify_local(text: &str) -> (usize, Error) {
    match classify(text) {
        (rank, error) if error.kind == ErrorKind::Full => (rank, error),
        (_, error) => (SIGNS.len(), Error { kind: ErrorKind::LocalFiles, ..error }),
    }
}

fn total_in(text: &str) -> Option<usize> {
    text.strip_prefix("Fatal: There were ")?.strip_suffix(" errors")?.parse().ok()
}

/// A match within a path, such as the name of a volume, does not count.
fn contains_phrase(text: &str, phrase: &str) -> bool {
    text.match_indices(phrase).any(|(start, _)| start == 0 || text[..start].ends_with(' '))
}

/// Later versions wrap their messages in JSON.
fn message_in(line: &str) -> String {
    let json: Value = serde_json::from_str(line).unwrap_or_default();
    let message = match (json["message"].as_str(), json["error"]["message"].as_str()) {
        (Some(message), _) => message.into(),
        (None, Some(message)) => format!("error for {}: {message}", json["item"]),
        (None, None) => line.to_owned(),
    };
    message.lines().next().unwrap_or_default().trim().into()
}

/// `pause` is in Go's format, such as `552.3ms` or `1m2.5s`.
fn is_short(pause: &str) -> bool {
    pause.ends_with("ms")
        || pause.trim_end_matches('s').parse().is_ok_and(|seconds: f32| seconds < MAX_RETRY_PAUSE_SECONDS)
}

fn abridged(text: &str) -> String {
    let text = text.trim_start_matches("Fatal: ").trim_start_matches("ignoring ");
    text.chars().filter(|character| !character.is_control()).take(MAX_DETAIL_CHARS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_counts_among_several_lines() {
        for (output, kind) in [
            (
                "ignoring error for /f: write /f: no space left on device\nFatal: There were 1 errors",
                ErrorKind::Full,
            ),
            (
                r#"{"error":{"message":"blob: ciphertext verification failed"},"item":"/f"}"#,
                ErrorKind::Damaged,
            ),
            (r#"{"code":12,"message":"Fatal: wrong password or no key found"}"#, ErrorKind::WrongKey),
            ("Fatal: unable to open config file: stat /timeout/config: no such file", ErrorKind::NotFound),
            ("subprocess ssh: Host key verification failed.\nFatal: connection lost", ErrorKind::Untrusted),
        ] {
            let mut complaints = Complaints::default();
            output.lines().for_each(|line| complaints.note(line).unwrap());
            assert_eq!(complaints.into_error(Some(1)).kind, kind, "{output}");
        }
    }

    fn after(work: Work, output: &str) -> Complaints {
        let mut complaints = Complaints::about(work);
        output.lines().for_each(|line| complaints.note(line).unwrap());
        complaints
    }

    #[test]
    fn a_restore_forgives_only_labels_and_never_blames_the_storage_for_local_files() {
        let label = r#"{"error":{"message":"xattr.LRemove /copy/a security.selinux: permission denied"},"item":"/a"}"#;
        let owner = "ignoring error for /b: lchown /copy/b: permission denied";
        let restore = |output: String| after(Work::Restore("/copy".into()), &output);

        assert!(restore(format!("{label}\n{label}\nFatal: There were 2 errors")).are_harmless());
        assert!(!restore(label.into()).are_harmless());

        let mixed = restore(format!("{label}\n{owner}\nFatal: There were 2 errors"));
        assert!(!mixed.are_harmless());
        assert_eq!(mixed.into_error(Some(1)).kind, ErrorKind::LocalFiles);

        let refused = restore(format!("{owner}\nLoad(<data/80>) failed: Access Denied."));
        assert_eq!(refused.into_error(Some(1)).kind, ErrorKind::WrongCredentials);
    }

    #[test]
    fn only_a_backup_is_incomplete() {
        let kind = |work, output| after(work, output).into_error(Some(INCOMPLETE)).kind;
        assert_eq!(kind(Work::Backup, "error: open data/f: permission denied"), ErrorKind::Incomplete);
        assert_eq!(
            kind(Work::Other, "Remove(<snapshot/43>) failed: Access Denied."),
            ErrorKind::WrongCredentials
        );
    }

    #[test]
    fn only_a_short_outage_in_the_middle_of_the_work_is_waited_for() {
        for (request, pause, cause, kind) in [
            ("Save(<data/43>)", "552.3ms", "dial tcp: refused", None),
            ("Save(<data/43>)", "11.09s", "unexpected EOF", None),
            ("Save(<data/43>)", "1m2.5s", "dial tcp: refused", Some(ErrorKind::Unreachable)),
            ("Save(<lock/43>)", "1.2s", "Access Denied.", Some(ErrorKind::WrongCredentials)),
            ("Load(<lock/43>, 0, 0)", "1.2s", "The specified key does not exist.", Some(ErrorKind::Locked)),
            ("Stat(<config/>)", "1.2s", "dial tcp: refused", Some(ErrorKind::Unreachable)),
            ("Stat(<config/>)", "1.2s", "The specified bucket does not exist", Some(ErrorKind::NotFound)),
            ("Load(<data/80>)", "1.2s", "no such file or directory", Some(ErrorKind::Damaged)),
        ] {
            let line = format!("{request} returned error, retrying after {pause}: {cause}");
            assert_eq!(Complaints::default().note(&line).err().map(|error| error.kind), kind, "{line}");
        }
    }
}
