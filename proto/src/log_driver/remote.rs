//! The settings of the drivers that send the output to another program.

use std::path::PathBuf;
use std::time::Duration;

use super::options::Options;
use super::{Address, Endpoint};
use crate::convert::Error;

/// A burst of output fits, although a destination takes it far more slowly than a container writes it.
const BUFFER_BYTES: u64 = 8 << 20;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const JOURNAL_SOCKET: &str = "/run/systemd/journal/socket";
const SYSLOG_SOCKET: &str = "/dev/log";
const SYSLOG_PORT: u16 = 514;
const FLUENTD_PORT: u16 = 24224;
/// The facilities by their numbers in RFC 5424. Those from 12 to 15 have no common names.
const FACILITIES: &str = "kern user mail daemon auth syslog lpr news uucp cron authpriv ftp 12 13 14 15 \
    local0 local1 local2 local3 local4 local5 local6 local7";
const DAEMON_FACILITY: u8 = 3;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remote {
    pub protocol: Protocol,
    pub address: Address,
    /// It counts only for [`Address::Tls`].
    pub tls: Tls,
    /// Further output is dropped while this much waits to be sent.
    pub buffer_bytes: u64,
    pub buffer_lines: Option<u64>,
    /// The first pause after a failure. The following ones grow.
    pub retry_pause: Duration,
    /// A line is dropped after so many further attempts. `None`: it waits for the destination.
    pub max_retries: Option<u32>,
    pub read_timeout: Option<Duration>,
    pub write_timeout: Option<Duration>,
    /// A connection of this age is replaced, so that a name is resolved again.
    pub reconnect_interval: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    Journald,
    Syslog { facility: u8, format: SyslogFormat },
    Gelf { compression: Compression, level: u32 },
    Fluentd { sub_second_precision: bool, request_ack: bool },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyslogFormat {
    /// RFC 3164 without the host name, as programs write it to `/dev/log`.
    Local,
    Rfc3164,
    Rfc5424,
    Rfc5424Micro,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    Gzip,
    Zlib,
    None,
}

/// The paths are those of PEM files on the node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tls {
    /// `None`: the CAs that the node trusts.
    pub ca: Option<PathBuf>,
    /// The certificate of the client, and its key.
    pub identity: Option<(PathBuf, PathBuf)>,
    pub skip_verify: bool,
}

impl Remote {
    /// Returns `None` for a driver that only writes files.
    pub(super) fn read(
        driver: &str,
        options: &Options<'_>,
        buffer_bytes: Option<u64>,
    ) -> Result<Option<Self>, Error> {
        let remote = match driver {
            "journald" => Self::new(Protocol::Journald, Address::Unixgram(JOURNAL_SOCKET.into())),
            "syslog" => syslog(options)?,
            "gelf" => gelf(options)?,
            "fluentd" => fluentd(options)?,
            _ => return Ok(None),
        };
        Ok(Some(Self { buffer_bytes: buffer_bytes.unwrap_or(BUFFER_BYTES), ..remote }))
    }

    fn new(protocol: Protocol, address: Address) -> Self {
        Self {
            protocol,
            address,
            tls: Tls::default(),
            buffer_bytes: BUFFER_BYTES,
            buffer_lines: None,
            retry_pause: RETRY_PAUSE,
            max_retries: None,
            read_timeout: None,
            write_timeout: None,
            reconnect_interval: None,
        }
    }
}

fn syslog(options: &Options<'_>) -> Result<Remote, Error> {
    let address = options.read(
        "syslog-address",
        |text| Address::parse(text, &["udp", "tcp", "tcp+tls", "unix", "unixgram"], Some(SYSLOG_PORT)),
        "udp://, tcp:// or tcp+tls:// with host[:port], or unix:// or unixgram:// with an absolute path",
    )?;
    let facility = options.read(
        "syslog-facility",
        facility,
        "kern, user, mail, daemon, auth, syslog, lpr, news, uucp, cron, authpriv, ftp, local0 to local7, or 0 to 23",
    )?;
    let formats = [
        ("rfc3164", SyslogFormat::Rfc3164),
        ("rfc5424", SyslogFormat::Rfc5424),
        ("rfc5424micro", SyslogFormat::Rfc5424Micro),
    ];
    let format = options.word("syslog-format", &formats, "rfc3164, rfc5424 or rfc5424micro")?;
    let protocol = Protocol::Syslog {
        facility: facility.unwrap_or(DAEMON_FACILITY),
        format: format.unwrap_or(SyslogFormat::Local),
    };
    let address = address.unwrap_or_else(|| Address::Unix(SYSLOG_SOCKET.into()));
    if !matches!(address, Address::Tls(_)) {
        // The output would travel in plain text although the user has set up certificates.
        let files = ["syslog-tls-ca-cert", "syslog-tls-cert", "syslog-tls-key"];
        options.refuse(&files, "this option only with a syslog-address that begins with tcp+tls://")?;
    }
    Ok(Remote { tls: tls(options)?, ..Remote::new(protocol, address) })
}

fn facility(text: &str) -> Option<u8> {
    let named = (0..).zip(FACILITIES.split(' ')).find(|(_, name)| name.eq_ignore_ascii_case(text));
    named.map(|(number, _)| number).or_else(|| text.parse().ok().filter(|number| *number < 24))
}

fn tls(options: &Options<'_>) -> Result<Tls, Error> {
    let absolute = |text: &str| text.starts_with('/').then(|| PathBuf::from(text));
    let path = |name| options.read(name, absolute, "the absolute path of a PEM file on the node");
    let identity = match (path("syslog-tls-cert")?, path("syslog-tls-key")?) {
        (Some(certificate), Some(key)) => Some((certificate, key)),
        (Some(_), None) => return Err(options.invalid("syslog-tls-cert", "syslog-tls-key as well")),
        (None, Some(_)) => return Err(options.invalid("syslog-tls-key", "syslog-tls-cert as well")),
        (None, None) => None,
    };
    let skip_verify = options.flag("syslog-tls-skip-verify")?.unwrap_or(false);
    Ok(Tls { ca: path("syslog-tls-ca-cert")?, identity, skip_verify })
}

fn gelf(options: &Options<'_>) -> Result<Remote, Error> {
    const ADDRESS: &str = "udp://host:port or tcp://host:port";
    let address =
        options.read("gelf-address", |text| Address::parse(text, &["udp", "tcp"], None), ADDRESS)?;
    let address = address.ok_or_else(|| options.invalid("gelf-address", ADDRESS))?;
    let kinds = [("gzip", Compression::Gzip), ("zlib", Compression::Zlib), ("none", Compression::None)];
    let given = options.word("gelf-compression-type", &kinds, "gzip, zlib or none")?;
    let compression = if matches!(address, Address::Udp(_)) {
        let names = ["gelf-tcp-max-reconnect", "gelf-tcp-reconnect-delay"];
        options.refuse(&names, "this option only with a gelf-address that begins with tcp://")?;
        given.unwrap_or(Compression::Gzip)
    } else {
        const ONLY_UDP: &str = "this option only with a gelf-address that begins with udp://";
        options.refuse(&["gelf-compression-level"], ONLY_UDP)?;
        if given.is_some_and(|given| given != Compression::None) {
            return Err(options.invalid("gelf-compression-type", ONLY_UDP));
        }
        Compression::None
    };
    // zlib's default level is 6, and -1 stands for it.
    let level =
        |text: &str| if text == "-1" { Some(6) } else { text.parse().ok().filter(|level| *level <= 9) };
    let level = options.read("gelf-compression-level", level, "-1 to 9")?.unwrap_or(1);
    let seconds = |text: &str| text.parse().ok().filter(|seconds| *seconds <= 3600).map(Duration::from_secs);
    let pause = options.read("gelf-tcp-reconnect-delay", seconds, "0 to 3600 seconds")?;
    Ok(Remote {
        max_retries: options.count("gelf-tcp-max-reconnect")?,
        retry_pause: pause.unwrap_or(RETRY_PAUSE),
        ..Remote::new(Protocol::Gelf { compression, level }, address)
    })
}

fn fluentd(options: &Options<'_>) -> Result<Remote, Error> {
    let address = |text: &str| {
        let scheme = if text.contains("://") { "" } else { "tcp://" };
        Address::parse(&format!("{scheme}{text}"), &["tcp", "tls", "unix"], Some(FLUENTD_PORT))
    };
    let expected = "host[:port], also behind tcp:// or tls://, or unix:// with an absolute path";
    let local = || Address::Tcp(Endpoint { host: "127.0.0.1".to_owned(), port: FLUENTD_PORT });
    let address = options.read("fluentd-address", address, expected)?.unwrap_or_else(local);
    // Every remote driver connects in the background, so only the value is checked.
    options.flag("fluentd-async")?;
    let protocol = Protocol::Fluentd {
        sub_second_precision: options.flag("fluentd-sub-second-precision")?.unwrap_or(false),
        request_ack: options.flag("fluentd-request-ack")?.unwrap_or(false),
    };
    Ok(Remote {
        buffer_lines: options.size("fluentd-buffer-limit")?,
        retry_pause: options.duration("fluentd-retry-wait")?.unwrap_or(RETRY_PAUSE),
        max_retries: options.count("fluentd-max-retries")?,
        read_timeout: options.duration("fluentd-read-timeout")?,
        write_timeout: options.duration("fluentd-write-timeout")?,
        reconnect_interval: options.duration("fluentd-async-reconnect-interval")?,
        ..Remote::new(protocol, address)
    })
}
