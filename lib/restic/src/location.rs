//! Parses the URL of a storage, as restic spells it.

use std::fmt;
use std::net::Ipv6Addr;
use std::path::PathBuf;
use std::str::FromStr;

use crate::error::Invalid;

const MAX_URL_BYTES: usize = 1024;
const SSH_PORT: u16 = 22;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// The URL has a scheme, a host and a bucket.
    S3 {
        url: String,
    },
    /// A relative path starts in the user's home.
    Sftp {
        user: String,
        host: String,
        port: u16,
        path: String,
    },
    Folder(PathBuf),
}

impl FromStr for Location {
    type Err = Invalid;

    /// The error does not repeat the text, which may contain a password.
    fn from_str(text: &str) -> Result<Self, Invalid> {
        let invalid = |expected| Invalid(format!("invalid URL of a backup target: expected {expected}"));
        let text = text.trim_start().trim_end_matches(|it: char| it == '/' || it.is_whitespace());
        if text.len() > MAX_URL_BYTES || text.contains(char::is_control) {
            return Err(invalid("one line of at most 1024 bytes"));
        }

        if let Some(rest) = strip_scheme(text, "s3:") {
            return s3(rest).ok_or_else(|| invalid("s3:https://HOST/BUCKET, with the keys in a secret"));
        }
        if let Some(rest) = strip_scheme(text, "sftp:") {
            return sftp(rest).ok_or_else(|| invalid("sftp:USER@HOST:/PATH or sftp://USER@HOST:PORT//PATH"));
        }

        let path = strip_scheme(text, "local:").or_else(|| strip_scheme(text, "file://")).unwrap_or(text);
        if !path.starts_with('/') {
            return Err(invalid(
                "s3:https://HOST/BUCKET, sftp:USER@HOST:/PATH or the absolute path of a folder",
            ));
        }
        Ok(Self::Folder(path.into()))
    }
}

fn s3(text: &str) -> Option<Location> {
    let (scheme, rest) = match strip_scheme(text, "http://") {
        Some(rest) => ("http", rest),
        None => ("https", strip_scheme(text, "https://").unwrap_or(text)),
    };

    // This refuses `s3://NAME`, in which restic sees a host and other tools a bucket.
    let (authority, path) = rest.split_once('/')?;
    host_and_port(authority)?;
    let is_plain = !path.starts_with('/') && !path.contains(['?', '#', '%']);
    is_plain.then(|| Location::S3 { url: format!("{scheme}://{authority}/{path}") })
}

fn sftp(text: &str) -> Option<Location> {
    let (user, rest) = text.split_once('@')?;
    let (user, host, port, path) = if let Some(user) = user.strip_prefix("//") {
        let (authority, path) = rest.split_once('/')?;
        let (host, port) = host_and_port(authority)?;
        (user, host, port.unwrap_or(SSH_PORT), path)
    } else {
        let (host, rest) = split_host(rest)?;
        (user, host, SSH_PORT, rest.strip_prefix(':')?)
    };

    let path = path.strip_prefix("~/").unwrap_or(path);
    let is_valid = is_name(user) && !path.is_empty() && !path.starts_with('~');
    is_valid.then(|| Location::Sftp { user: user.into(), host: host.into(), port, path: path.into() })
}

fn host_and_port(authority: &str) -> Option<(&str, Option<u16>)> {
    match split_host(authority)? {
        (host, "") => Some((host, None)),
        (host, rest) => Some((host, Some(rest.strip_prefix(':')?.parse().ok()?))),
    }
}

fn split_host(text: &str) -> Option<(&str, &str)> {
    match text.strip_prefix('[') {
        Some(rest) => rest.split_once(']').filter(|(host, _)| host.parse::<Ipv6Addr>().is_ok()),
        None => Some(text.split_at(text.find(':').unwrap_or(text.len()))).filter(|(host, _)| is_name(host)),
    }
}

/// Names become arguments of ssh, so they must not look like options.
fn is_name(text: &str) -> bool {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
    !text.is_empty() && !text.starts_with('-') && text.chars().all(is_plain)
}

fn strip_scheme<'a>(text: &'a str, scheme: &str) -> Option<&'a str> {
    let (start, rest) = text.split_at_checked(scheme.len())?;
    start.eq_ignore_ascii_case(scheme).then_some(rest)
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::S3 { url } => write!(f, "s3:{url}"),
            Self::Sftp { user, host, port, path } if host.contains(':') => {
                write!(f, "sftp://{user}@[{host}]:{port}/{path}")
            }
            Self::Sftp { user, host, port: SSH_PORT, path } => write!(f, "sftp:{user}@{host}:{path}"),
            Self::Sftp { user, host, port, path } => write!(f, "sftp://{user}@{host}:{port}/{path}"),
            Self::Folder(path) => write!(f, "{}", path.display()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_location_has_one_spelling() {
        for (text, expected) in [
            (" S3:s3.test/bucket/ ", "s3:https://s3.test/bucket"),
            ("s3:HTTP://[fd00::1]:9000/bucket/a", "s3:http://[fd00::1]:9000/bucket/a"),
            ("sftp://me@nas.test//srv", "sftp:me@nas.test:/srv"),
            ("sftp:me@[fd00::1]:~/backups", "sftp://me@[fd00::1]:22/backups"),
            ("file:///mnt/my backups/", "/mnt/my backups"),
        ] {
            assert_eq!(text.parse::<Location>().unwrap().to_string(), expected);
        }
    }

    #[test]
    fn unclear_urls_are_refused_without_repeating_them() {
        for text in [
            "backups",
            "s3://bucket/a",
            "s3:https://s3.test/",
            "s3:https://me:hunter2@s3.test/a",
            "sftp:nas:/a",
            "sftp:me@-v:/a",
            "b2:a",
        ] {
            assert!(!text.parse::<Location>().unwrap_err().to_string().contains("hunter2"));
        }
    }
}
