//! The errors of this crate, each with its remedy.

use std::{fmt, io};

/// A setting or a secret that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(pub(crate) String);

#[derive(Clone, Debug, thiserror::Error)]
pub struct Error {
    pub kind: ErrorKind,
    /// Usually restic's own words.
    pub detail: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    NotInstalled,
    /// A wrong recovery key has this effect too, because it names another folder.
    NotFound,
    NotMounted,
    AlreadyExists,
    WrongKey,
    WrongCredentials,
    Untrusted,
    Unreachable,
    Locked,
    Damaged,
    Full,
    Incomplete,
    /// This machine refuses what a restore writes.
    LocalFiles,
    Other,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, detail: impl Into<String>) -> Self {
        Self { kind, detail: detail.into() }
    }

    /// Returns whether the same call may succeed later, without anybody's help.
    pub const fn is_transient(&self) -> bool {
        matches!(self.kind, ErrorKind::Unreachable | ErrorKind::Locked)
    }

    /// Returns whether the storage has answered, and has no such repository.
    pub const fn is_missing(&self) -> bool {
        matches!(self.kind, ErrorKind::NotFound | ErrorKind::NotMounted)
    }

    /// Returns whether files of the repository are missing or wrong. A derived password fails only with its key file.
    pub const fn is_damage(&self) -> bool {
        matches!(self.kind, ErrorKind::Damaged | ErrorKind::WrongKey)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // S3 calls a file's name its key, which readers would take for their access key.
        let detail = self.detail.replace("The specified key does not exist", "no such file");
        write!(f, "{} ({detail})", self.kind.advice())
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        let kind =
            if error.kind() == io::ErrorKind::StorageFull { ErrorKind::Full } else { ErrorKind::Other };
        Self::new(kind, error.to_string())
    }
}

impl ErrorKind {
    const fn advice(self) -> &'static str {
        match self {
            Self::NotInstalled => {
                "a program is missing: install restic 0.14 or later, from https://github.com/restic/restic/releases \
                 if the distribution's is older, and ssh for SFTP"
            }
            Self::NotFound => "the storage has no such backups: check the URL and the recovery key",
            Self::NotMounted => {
                "the folder lacks the backups of this recovery key: mount the same storage there on every node"
            }
            Self::AlreadyExists => "the repository already exists",
            Self::WrongKey => "the recovery key does not open the repository",
            Self::WrongCredentials => {
                "the storage refuses access: check the credentials and their permissions"
            }
            Self::Untrusted => "the server is not the expected one: check --ca-file or --host-key",
            Self::Unreachable => "the storage cannot be reached: check its address and the network",
            Self::Locked => {
                "another restic has locked the repository; a dead one's lock expires after 30 minutes"
            }
            Self::Damaged => {
                "the repository is damaged: try another backup, and examine it with `restic check`"
            }
            Self::Full => "there is no space left: free some, and try again",
            Self::Incomplete => "restic could not read all files",
            Self::LocalFiles => "restic could not write the files: check this machine's file system",
            Self::Other => "restic has failed",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_file_is_not_called_a_key() {
        let error = Error::new(ErrorKind::NotFound, "Stat: The specified key does not exist.");
        assert!(error.to_string().ends_with("the recovery key (Stat: no such file.)"), "{error}");
    }
}
