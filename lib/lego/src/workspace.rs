//! The temporary folder in which lego finds its account, and leaves the certificate.
//!
//! Invariant: the folder holds no secret. The account's key is a link to lego's standard input.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::symlink;
use std::path::Path;

use nix::sys::memfd::{MFdFlags, memfd_create};
use serde_json::json;
use tempfile::TempDir;
use zeroize::Zeroizing;

use crate::order::{ACCOUNT, Order, REQUEST_FILE, Version};

pub(crate) const ROOTS_FILE: &str = "roots.pem";

pub(crate) struct Workspace(TempDir);

impl Workspace {
    pub fn create(order: &Order<'_>, version: Version) -> io::Result<Self> {
        let folder = TempDir::with_prefix("swarmd-lego-")?;
        fs::write(folder.path().join(REQUEST_FILE), order.signing_request_der)?;
        fs::write(folder.path().join(ROOTS_FILE), order.directory_roots)?;

        let authority = order.directory.split(['/', '?']).nth(2).unwrap_or_default();
        let account = folder.path().join("accounts").join(authority.replace(':', "_")).join(ACCOUNT);
        let keys = match version {
            Version::V4 { .. } => account.join("keys"),
            Version::V5 => account.clone(),
        };
        fs::create_dir_all(&keys)?;
        symlink("/proc/self/fd/0", keys.join(format!("{ACCOUNT}.key")))?;

        let registration = match version {
            Version::V4 { .. } => json!({ "uri": order.account_url, "body": { "status": "valid" } }),
            Version::V5 => json!({ "accountURL": order.account_url, "status": "valid" }),
        };
        let description = json!({ "email": ACCOUNT, "registration": registration });
        fs::write(account.join("account.json"), description.to_string())?;
        Ok(Self(folder))
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// lego writes `NAME.crt` and `NAME.issuer.crt`, and spells the name in its own way.
    pub fn read_chain(&self) -> io::Result<String> {
        let files = fs::read_dir(self.path().join("certificates"))?.flatten().map(|entry| entry.path());
        let certificates = files.filter(|path| path.extension().is_some_and(|extension| extension == "crt"));
        let chain = certificates.min_by_key(|path| path.as_os_str().len());
        fs::read_to_string(chain.ok_or_else(|| io::Error::other("it has written no certificate"))?)
    }
}

/// Returns a file in memory with the key in SEC 1 (RFC 5915), because lego 4.9 cannot read PKCS #8.
pub(crate) fn key_file(pkcs8: &[u8]) -> io::Result<File> {
    const SEQUENCE: &[u8] = &[0x30, 0x31];
    /// The version, and the header of the secret number. Both formats contain these bytes.
    const HEAD: &[u8] = &[0x02, 0x01, 0x01, 0x04, 0x20];
    const SECRET_BYTES: usize = 32;
    const CURVE_P256: &[u8] = &[0xa0, 0x0a, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];

    let key = pkcs8.windows(HEAD.len() + SECRET_BYTES).find(|window| window.starts_with(HEAD));
    let key = key.ok_or_else(|| io::Error::other("the account's key is not on the curve P-256"))?;
    let block = pem::Pem::new("EC PRIVATE KEY", [SEQUENCE, key, CURVE_P256].concat());

    let mut file = File::from(memfd_create(c"lego", MFdFlags::MFD_CLOEXEC)?);
    file.write_all(Zeroizing::new(pem::encode(&block)).as_bytes())?;
    Ok(file)
}
