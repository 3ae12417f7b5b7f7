//! A location with all that restic needs to reach it.

use std::io;

use zeroize::Zeroizing;

use crate::error::{Error, ErrorKind, Invalid};
use crate::key::SWARM_REPOSITORY;
use crate::location::Location;
use crate::process::Call;
use crate::{credentials, host_keys};

const MAX_SETTING_BYTES: usize = 64 << 10;

/// ssh uses nothing of the machine's configuration, never asks, and notices a dead server.
const SSH: &str = "ssh -F /dev/null -o BatchMode=yes -o IdentitiesOnly=yes -o StrictHostKeyChecking=yes \
    -o GlobalKnownHostsFile=/dev/null -o HostKeyAlias=storage -o CheckHostIP=no -o UpdateHostKeys=no \
    -o ConnectTimeout=20 -o ServerAliveInterval=20";

/// A storage as the user describes it. An empty setting is absent.
#[derive(Clone, Copy, Debug, Default)]
pub struct Settings<'a> {
    pub url: &'a str,
    pub region: &'a str,
    pub ca_pem: &'a str,
    pub host_keys: &'a str,
    pub bucket_lookup: &'a str,
}

#[derive(Clone)]
pub struct Storage {
    location: Location,
    region: String,
    ca_pem: String,
    host_keys: Vec<String>,
    bucket_lookup: String,
    credentials: Zeroizing<String>,
}

impl Storage {
    /// `secret` is the content of a file with S3 keys or an SSH key, and empty for a folder.
    pub fn new(settings: Settings<'_>, secret: &[u8]) -> Result<Self, Invalid> {
        let location: Location = settings.url.parse()?;
        settings.check(&location)?;

        let credentials = match location {
            Location::S3 { .. } => credentials::s3_keys(secret)?,
            Location::Sftp { .. } => credentials::ssh_key(secret)?,
            Location::Folder(_) if secret.is_empty() => Zeroizing::default(),
            Location::Folder(_) => return Err(Invalid("a folder needs no credentials".into())),
        };

        Ok(Self {
            location,
            region: settings.region.into(),
            ca_pem: settings.ca_pem.into(),
            host_keys: host_keys::parse(settings.host_keys),
            bucket_lookup: settings.bucket_lookup.into(),
            credentials,
        })
    }

    pub const fn location(&self) -> &Location {
        &self.location
    }

    /// The secret without anything that restic does not need, such as other profiles.
    pub fn expose_credentials(&self) -> &[u8] {
        self.credentials.as_bytes()
    }

    /// Asks an SFTP server for its keys unless some are pinned, and returns the pinned ones.
    pub async fn pin_host_keys(&mut self) -> Result<String, Error> {
        if let Location::Sftp { host, port, .. } = &self.location
            && self.host_keys.is_empty()
        {
            self.host_keys = host_keys::scan(host, *port).await?;
        }
        Ok(self.host_keys.join("\n"))
    }

    /// Points restic at the repository in `path`, which is relative to the storage.
    pub(crate) fn configure(&self, call: &mut Call, path: &str) -> io::Result<()> {
        let root = match &self.location {
            Location::S3 { .. } => {
                self.configure_s3(call)?;
                self.location.to_string()
            }
            Location::Sftp { user, host, port, path } => {
                self.configure_ssh(call, &format!("-p {port} -l {user} {host}"))?;
                format!("sftp:storage:{path}")
            }
            Location::Folder(_) => format!("local:{}", self.location),
        };

        call.command.arg(format!("--repo={root}/{path}"));
        Ok(())
    }

    fn configure_ssh(&self, call: &mut Call, server: &str) -> io::Result<()> {
        let key = call.private_file(self.credentials.as_bytes())?;
        let known = String::from_iter(self.host_keys.iter().map(|key| format!("storage {key}\n")));
        let known = call.private_file(known.as_bytes())?;
        // restic often exits before it has passed on why ssh has failed.
        let log = call.private_file(b"")?;

        let ssh = format!("{SSH} -E {log} -o UserKnownHostsFile={known} -i {key} {server} -s sftp");
        call.command.arg(format!("--option=sftp.command={ssh}"));
        call.log = Some(log);
        Ok(())
    }

    fn configure_s3(&self, call: &mut Call) -> io::Result<()> {
        call.command.envs(self.credentials.lines().filter_map(|line| line.split_once('=')));
        if !self.region.is_empty() {
            call.command.env(credentials::REGION, &self.region);
        }
        if !self.bucket_lookup.is_empty() {
            call.command.arg(format!("--option=s3.bucket-lookup={}", self.bucket_lookup));
        }
        if !self.ca_pem.is_empty() {
            let ca = call.private_file(self.ca_pem.as_bytes())?;
            call.command.arg(format!("--cacert={ca}"));
        }
        Ok(())
    }
}

impl Location {
    /// Checks that a folder is the storage in which a recovery key's `folder` was created, and no empty mount point.
    pub async fn check_mounted(&self, folder: &str) -> Result<(), Error> {
        let Self::Folder(root) = self else { return Ok(()) };

        let marker = root.join(folder).join(SWARM_REPOSITORY).join("config");
        let missing = |error| Error::new(ErrorKind::NotMounted, format!("{}: {error}", marker.display()));
        tokio::fs::metadata(&marker).await.map(drop).map_err(missing)
    }
}

impl Settings<'_> {
    fn check(&self, location: &Location) -> Result<(), Invalid> {
        let is_s3 = matches!(location, Location::S3 { .. });
        let is_https = matches!(location, Location::S3 { url } if url.starts_with("https:"));
        let is_sftp = matches!(location, Location::Sftp { .. });

        let is_region = self.region.bytes().all(|byte| byte.is_ascii_graphic());
        let is_lookup = ["auto", "dns", "path"].contains(&self.bucket_lookup);
        let is_ca =
            self.ca_pem.contains("-----BEGIN CERTIFICATE-----") && !self.ca_pem.contains("PRIVATE KEY");
        let has_keys = !host_keys::parse(self.host_keys).is_empty();

        for (value, is_valid, rule) in [
            (self.region, is_s3, "--region is only for S3"),
            (self.region, is_region, "--region takes a name such as eu-central-1"),
            (self.bucket_lookup, is_s3, "--bucket-lookup is only for S3"),
            (self.bucket_lookup, is_lookup, "--bucket-lookup takes auto, dns or path"),
            (self.ca_pem, is_https, "--ca-file is only for S3 over HTTPS"),
            (self.ca_pem, is_ca, "--ca-file takes certificates in PEM format, and no private key"),
            (self.host_keys, is_sftp, "--host-key is only for SFTP"),
            (self.host_keys, has_keys, "--host-key takes a public key such as \"ssh-ed25519 AAAA…\""),
        ] {
            if value.len() > MAX_SETTING_BYTES {
                return Err(Invalid("--region, --ca-file and --host-key take at most 64 KiB".into()));
            }
            if !value.is_empty() && !is_valid {
                return Err(Invalid(rule.into()));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restic_learns_how_to_address_a_bucket() {
        let keys = b"AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=secret";
        let settings = Settings { url: "s3:https://s3.test/a", bucket_lookup: "dns", ..Settings::default() };

        let mut call = Call::new("restic");
        Storage::new(settings, keys).unwrap().configure(&mut call, "swarm").unwrap();
        assert!(call.command.get_args().any(|argument| argument == "--option=s3.bucket-lookup=dns"));

        assert!(Storage::new(Settings { bucket_lookup: "host", ..settings }, keys).is_err());
        assert!(Storage::new(Settings { url: "/mnt", ..settings }, b"").is_err());
    }
}
