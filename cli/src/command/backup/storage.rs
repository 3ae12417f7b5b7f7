//! The flags that describe the storage of a target, and its recovery key.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use proto::backup::Storage;

use crate::input::{password, text_file};

const MAX_FILE_BYTES: u64 = 64 << 10;

#[derive(Debug, Args)]
pub struct StorageFlags {
    /// The region of the S3 bucket
    #[arg(long)]
    region: Option<String>,
    /// Put the S3 bucket's name in the host name (dns) or in the path [default: auto]
    #[arg(long, value_name = "STYLE", value_parser = ["auto", "dns", "path"], ignore_case = true)]
    bucket_lookup: Option<String>,
    /// Trust this CA for the S3 server, instead of the public ones
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// The SFTP server's public key, such as "ssh-ed25519 AAAA…" [default: the keys that it shows at first]
    #[arg(long, value_name = "KEY", value_parser = NonEmptyStringValueParser::new())]
    host_key: Option<String>,
}

impl StorageFlags {
    pub fn storage(&self, url: String) -> Result<Storage> {
        let ca_pem =
            self.ca_file.as_deref().map(|path| text_file::read_at_most(path, MAX_FILE_BYTES)).transpose()?;
        ensure!(ca_pem.as_deref() != Some(""), "--ca-file names an empty file");

        Ok(Storage {
            url,
            region: self.region.clone().unwrap_or_default(),
            ca_pem: ca_pem.unwrap_or_default(),
            host_keys: self.host_key.clone().unwrap_or_default(),
            bucket_lookup: self.bucket_lookup.as_deref().unwrap_or_default().to_ascii_lowercase(),
        })
    }
}

/// `-` means standard input.
pub async fn read_recovery_key(path: &Path) -> Result<String> {
    password::read(path, "Recovery key: ").await
}
