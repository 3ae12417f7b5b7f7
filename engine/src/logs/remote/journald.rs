//! The native protocol of journald: one datagram of fields for each entry.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsRawFd;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, SealFlag, fcntl};
use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::sys::socket::{ControlMessage, MsgFlags, sendmsg};

use super::{Connection, Format, Message, Settings};
use crate::logs::{origin, timestamp};

/// journald ignores fields with longer names.
const MAX_NAME_BYTES: usize = 64;

pub(super) struct Journald {
    /// The fields that all entries have.
    common: Vec<u8>,
    sent: u64,
}

impl Journald {
    pub(super) fn new(Settings { origin, tag, attributes, .. }: &Settings) -> Self {
        let epoch = format!("{:032x}", rand::random::<u128>());
        let own = [
            ("CONTAINER_ID", origin::short(&origin.id)),
            ("CONTAINER_ID_FULL", &origin.id),
            ("CONTAINER_NAME", &origin.name),
            ("CONTAINER_TAG", tag),
            ("CONTAINER_LOG_EPOCH", &epoch),
            ("IMAGE_NAME", &origin.image),
            ("SYSLOG_IDENTIFIER", tag),
        ];
        let mut fields = BTreeMap::from(own.map(|(name, value)| (name.to_owned(), value)));
        fields.extend(attributes.iter().map(|(name, value)| (field_name(name), value.as_str())));
        let mut common = Vec::new();
        for (name, value) in
            fields.iter().filter(|(name, _)| !matches!(name.as_str(), "" | "MESSAGE" | "PRIORITY"))
        {
            field(&mut common, name, value);
        }
        Self { common, sent: 0 }
    }
}

impl Format for Journald {
    fn send(&mut self, message: &Message<'_>, connection: &mut Connection) -> io::Result<()> {
        let mut entry = self.common.clone();
        field(&mut entry, "MESSAGE", message.text);
        field(&mut entry, "PRIORITY", message.severity().to_string());
        field(&mut entry, "SYSLOG_TIMESTAMP", timestamp::format(message.time));
        field(&mut entry, "CONTAINER_LOG_ORDINAL", (self.sent + 1).to_string());
        if let Some(part) = message.part {
            field(&mut entry, "CONTAINER_PARTIAL_ID", format!("{:032x}", part.id));
            field(&mut entry, "CONTAINER_PARTIAL_ORDINAL", part.ordinal.to_string());
            field(&mut entry, "CONTAINER_PARTIAL_LAST", part.is_last.to_string());
            if !part.is_last {
                field(&mut entry, "CONTAINER_PARTIAL_MESSAGE", "true");
            }
        }
        if let Err(error) = connection.send(&entry) {
            match error.raw_os_error().map(Errno::from_raw) {
                Some(Errno::EMSGSIZE | Errno::ENOBUFS) => send_as_file(&entry, connection)?,
                _ => return Err(error),
            }
        }
        self.sent += 1;
        Ok(())
    }
}

/// An entry that exceeds a datagram travels as a sealed file in memory.
fn send_as_file(entry: &[u8], connection: &Connection) -> io::Result<()> {
    let mut file = File::from(memfd_create("entry", MFdFlags::MFD_CLOEXEC | MFdFlags::MFD_ALLOW_SEALING)?);
    file.write_all(entry)?;
    let seals =
        SealFlag::F_SEAL_SHRINK | SealFlag::F_SEAL_GROW | SealFlag::F_SEAL_WRITE | SealFlag::F_SEAL_SEAL;
    fcntl(&file, FcntlArg::F_ADD_SEALS(seals))?;
    let files = [file.as_raw_fd()];
    sendmsg::<()>(
        connection.descriptor(),
        &[],
        &[ControlMessage::ScmRights(&files)],
        MsgFlags::empty(),
        None,
    )?;
    Ok(())
}

/// A value with a newline has its length in front.
fn field(entry: &mut Vec<u8>, name: &str, value: impl AsRef<[u8]>) {
    let value = value.as_ref();
    entry.extend_from_slice(name.as_bytes());
    if value.contains(&b'\n') {
        entry.push(b'\n');
        entry.extend((value.len() as u64).to_le_bytes());
    } else {
        entry.push(b'=');
    }
    entry.extend_from_slice(value);
    entry.push(b'\n');
}

/// Names have capital letters, digits and underscores, and begin with a letter.
fn field_name(name: &str) -> String {
    let name = name.trim_start_matches(|c: char| !c.is_ascii_alphabetic());
    let allowed = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' };
    name.chars().map(allowed).take(MAX_NAME_BYTES).collect()
}
