//! The error of a request of any netlink family, with the kernel's own text if there is one.

use std::fmt;
use std::io;
use std::sync::Arc;

use netlink_packet_core::ErrorMessage;
use nix::errno::Errno;

use super::attributes;

/// The error of a netlink request.
#[derive(Debug, Clone)]
pub enum NetlinkError {
    Kernel {
        errno: Errno,
        text: Option<String>,
    },
    /// A namespace could not be entered, or a socket not opened or used.
    Io(Arc<io::Error>),
    /// The objects changed while the kernel listed them, so the list may lack some.
    Interrupted,
    Closed,
}

impl NetlinkError {
    pub fn errno(&self) -> Option<Errno> {
        match self {
            Self::Kernel { errno, .. } => Some(*errno),
            Self::Io(error) => error.raw_os_error().map(Errno::from_raw),
            Self::Interrupted | Self::Closed => None,
        }
    }
}

/// Takes the `ignored` error numbers for success: those by which the kernel says that there is nothing left to do.
pub fn ignore(result: Result<(), NetlinkError>, ignored: &[Errno]) -> Result<(), NetlinkError> {
    match result {
        Err(error) if error.errno().is_some_and(|errno| ignored.contains(&errno)) => Ok(()),
        result => result,
    }
}

impl fmt::Display for NetlinkError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kernel { errno, text: Some(text) } => write!(f, "{text} ({})", errno.desc()),
            Self::Kernel { errno, text: None } => f.write_str(errno.desc()),
            Self::Io(error) => error.fmt(f),
            Self::Interrupted => f.write_str("it changed each time while it was being read"),
            Self::Closed => f.write_str("the netlink socket was closed"),
        }
    }
}

/// An error that this driver foresees, as the kernel would report it.
impl From<Errno> for NetlinkError {
    fn from(errno: Errno) -> Self {
        Self::Kernel { errno, text: None }
    }
}

impl From<io::Error> for NetlinkError {
    fn from(error: io::Error) -> Self {
        Self::Io(Arc::new(error))
    }
}

impl From<&ErrorMessage> for NetlinkError {
    fn from(error: &ErrorMessage) -> Self {
        Self::Kernel {
            errno: Errno::from_raw(error.raw_code().saturating_abs()),
            text: extended_ack(&error.header),
        }
    }
}

/// The text of an extended acknowledgement: the attribute `NLMSGERR_ATTR_MSG` after the request's 16-byte header.
pub fn extended_ack(header: &[u8]) -> Option<String> {
    const TEXT: u16 = 1;
    let text = attributes::find(header.get(16..)?, &[TEXT])?;
    Some(String::from_utf8_lossy(text).trim_end_matches('\0').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_extended_ack_is_found_among_the_attributes() {
        let mut header = vec![0; 16];
        header.extend([8, 0, 2, 0, 9, 9, 9, 9]);
        header.extend([9, 0, 1, 0, b'b', b'u', b's', b'y', 0, 0, 0, 0]);
        assert_eq!(extended_ack(&header).as_deref(), Some("busy"));
        assert_eq!(extended_ack(&header[..24]), None);
        assert_eq!(extended_ack(&[0; 18]), None);
    }
}
