//! Each format against a listener on loopback or on a temporary socket.

use std::io::{BufRead, BufReader, IoSliceMut, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::os::unix::net::{UnixDatagram, UnixListener};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, UNIX_EPOCH};

use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};

use super::*;
use crate::logs::LogSource::{Stderr, Stdout};
use crate::logs::lines::LINE_BYTES;
use crate::logs::origin::hostname;

const LIMIT: Option<Duration> = Some(Duration::from_secs(30));
type Fields = BTreeMap<String, String>;

/// 2026-01-02T03:04:05.006007Z
fn time() -> SystemTime {
    UNIX_EPOCH + Duration::new(1_767_323_045, 6_007_000)
}

fn settings() -> Settings {
    let origin = Origin {
        id: "0123456789abcdef".into(),
        name: "web.1".into(),
        image: "nginx".into(),
        ..Origin::default()
    };
    let attributes = Fields::from([("com.a/b".into(), "1\n2".into())]);
    Settings { origin, tag: "my tag".into(), attributes, ..Settings::default() }
}

/// `line` has the driver and its options, separated by spaces.
fn remote(line: &str) -> Remote {
    let mut words = line.split(' ');
    let driver = words.next().unwrap();
    let options =
        words.map(|word| word.split_once('=').unwrap()).map(|(name, value)| (name.into(), value.into()));
    let remote = LogConfig::parse(driver, &options.collect()).unwrap().remote.unwrap();
    Remote { retry_pause: Duration::ZERO, ..remote }
}

fn start_with(remote: Remote, settings: Settings) -> (Forwarder, mpsc::Receiver<String>) {
    let (sender, reports) = mpsc::channel();
    let report = Arc::new(move |line: &str| drop(sender.send(line.to_owned())));
    (Forwarder::start(remote, settings, report).unwrap(), reports)
}

fn start(line: &str) -> (Forwarder, mpsc::Receiver<String>) {
    start_with(remote(line), settings())
}

fn udp() -> (UdpSocket, String) {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(LIMIT).unwrap();
    let address = format!("udp://{}", socket.local_addr().unwrap());
    (socket, address)
}

fn tcp() -> (TcpListener, std::net::SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

fn accept(listener: &TcpListener) -> TcpStream {
    let (stream, _) = listener.accept().unwrap();
    stream.set_read_timeout(LIMIT).unwrap();
    stream
}

fn unixgram(path: &Path) -> UnixDatagram {
    let socket = UnixDatagram::bind(path).unwrap();
    socket.set_read_timeout(LIMIT).unwrap();
    socket
}

fn datagram(receive: impl FnOnce(&mut [u8]) -> io::Result<usize>) -> Vec<u8> {
    let mut buffer = vec![0; 64 << 10];
    let length = receive(&mut buffer).unwrap();
    buffer.truncate(length);
    buffer
}

fn text(receive: impl FnOnce(&mut [u8]) -> io::Result<usize>) -> String {
    String::from_utf8(datagram(receive)).unwrap()
}

#[test]
fn syslog_has_docker_s_formats() {
    let (host, pid) = (hostname(), std::process::id());
    let sent = |options: &str| {
        let (socket, address) = udp();
        let (forwarder, _) = start(&format!("syslog syslog-address={address} {options}"));
        forwarder.push(Stderr, time(), b"\nhello\n");
        text(|buffer| socket.recv(buffer))
    };
    let rest = format!("{host} my_tag {pid} my_tag - hello\n");
    assert_eq!(sent("syslog-format=rfc5424"), format!("<27>1 2026-01-02T03:04:05Z {rest}"));
    assert_eq!(sent("syslog-format=rfc5424micro"), format!("<27>1 2026-01-02T03:04:05.006007Z {rest}"));
    // The day and the hour depend on the machine's time zone.
    let (local, classic) = (sent("syslog-facility=local7"), sent("syslog-format=rfc3164"));
    assert_eq!((&local[..10], &local[17..]), ("<187>Jan  ", &*format!(":05 my tag[{pid}]: hello\n")));
    assert_eq!(classic[16..], format!(":05 {host} my tag[{pid}]: hello\n"));
}

#[test]
fn syslog_over_tls_checks_the_server_and_counts_octets() {
    let directory = tempfile::tempdir().unwrap();
    let identity = |name: &str, is_ca: &str| {
        let (certificate, key) = (directory.path().join(name), directory.path().join(format!("{name}.key")));
        let arguments = format!(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test \
            -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:{is_ca}"
        );
        let mut openssl = Command::new("openssl");
        openssl.args(arguments.split_whitespace()).arg("-out").arg(&certificate).arg("-keyout").arg(&key);
        assert!(openssl.stderr(Stdio::null()).status().expect("openssl is installed").success());
        (certificate.display().to_string(), key.display().to_string())
    };
    // A self-signed certificate is usually marked as a CA.
    let ((server, server_key), (client, client_key)) =
        (identity("server", "TRUE"), identity("client", "FALSE"));
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&client).unwrap()).unwrap();
    let clients = rustls::server::WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
    let config = rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let chain = vec![CertificateDer::from_pem_file(&server).unwrap()];
    let config = config.unwrap().with_client_cert_verifier(clients.build().unwrap());
    let config =
        Arc::new(config.with_single_cert(chain, PrivateKeyDer::from_pem_file(server_key).unwrap()).unwrap());
    let received = |trust: String| {
        let (listener, address) = tcp();
        let options =
            format!("syslog-format=rfc5424 syslog-tls-cert={client} syslog-tls-key={client_key} {trust}");
        let remote = remote(&format!("syslog syslog-address=tcp+tls://{address} {options}"));
        let (forwarder, _) = start_with(Remote { max_retries: Some(0), ..remote }, settings());
        forwarder.push(Stdout, time(), b"hello\n");
        let session = rustls::ServerConnection::new(config.clone()).unwrap();
        let mut stream = BufReader::new(rustls::StreamOwned::new(session, accept(&listener)));
        stream.fill_buf().ok()?;
        forwarder.finish();
        io::read_to_string(stream).ok()
    };
    for trust in [format!("syslog-tls-ca-cert={server}"), "syslog-tls-skip-verify=true".to_owned()] {
        let text = received(trust).unwrap();
        let (length, message) = text.split_once(' ').unwrap();
        assert!(message.starts_with("<30>1 ") && message.ends_with(" - hello"), "{text}");
        assert_eq!(length.parse(), Ok(message.len()));
    }
    assert_eq!(received(format!("syslog-tls-ca-cert={client}")), None);
    let error =
        check(&remote(&format!("syslog syslog-address=tcp+tls://127.0.0.1 syslog-tls-ca-cert={client_key}")));
    assert!(error.unwrap_err().to_string().ends_with("expected certificates in PEM format"));
}

#[test]
fn journald_gets_fields_and_large_entries_as_a_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("journal");
    let (socket, remote) =
        (unixgram(&path), Remote { address: Address::Unixgram(path), ..remote("journald") });
    let (forwarder, _) = start_with(remote.clone(), settings());
    forwarder.push(Stdout, time(), &[&b"x".repeat(LINE_BYTES)[..], b"end\n"].concat());
    let entries = [(); 2].map(|()| text(|buffer| socket.recv(buffer)));
    let common =
        "COM_A_B\n\x03\0\0\0\0\0\0\x001\n2\nCONTAINER_ID=0123456789ab\nCONTAINER_ID_FULL=0123456789abcdef\n";
    assert!(entries[1].starts_with(common), "{:?}", entries[1]);
    for field in ["MESSAGE=end", "PRIORITY=6", "SYSLOG_IDENTIFIER=my tag", "CONTAINER_PARTIAL_ORDINAL=2"] {
        assert!(entries[1].contains(&format!("\n{field}\n")), "{field}");
    }
    assert_eq!(entries.map(|entry| entry.contains("CONTAINER_PARTIAL_MESSAGE=true")), [true, false]);

    let attributes = Fields::from([("large".into(), "y".repeat(16 << 20))]);
    let (forwarder, _) = start_with(remote, Settings { attributes, ..settings() });
    forwarder.push(Stdout, time(), b"large\n");
    let (mut data, mut control) = ([0], nix::cmsg_space!([i32; 1]));
    let mut data = [IoSliceMut::new(&mut data)];
    let message =
        recvmsg::<()>(socket.as_raw_fd(), &mut data, Some(&mut control), MsgFlags::empty()).unwrap();
    let Some(ControlMessageOwned::ScmRights(files)) = message.cmsgs().unwrap().next() else {
        panic!("no file")
    };
    let entry = std::fs::read_to_string(format!("/proc/self/fd/{}", files[0])).unwrap();
    assert!(message.bytes == 0 && entry.len() > 16 << 20 && entry.contains("\nMESSAGE=large\n"));
}

#[test]
fn gelf_is_compressed_chunked_or_delimited() {
    let (socket, address) = udp();
    let receive = || datagram(|buffer| socket.recv(buffer));
    let push = |options: &str, text: &[u8]| {
        start(&format!("gelf gelf-address={address} {options}")).0.push(Stderr, time(), text);
    };
    push("tag=", b"say \"hi\"\n");
    let message: Value = serde_json::from_reader(flate2::read::GzDecoder::new(&receive()[..])).unwrap();
    let expected = json!({
        "version": "1.1", "host": hostname(), "short_message": "say \"hi\"", "timestamp": 1_767_323_045.006, "level": 3,
        "_container_id": "0123456789abcdef", "_container_name": "web.1", "_image_name": "nginx", "_image_id": "",
        "_command": "", "_created": "", "_tag": "my tag", "_com.a_b": "1\n2",
    });
    assert_eq!(message, expected);
    push("gelf-compression-type=zlib", b"say \"hi\"\n");
    assert_eq!(
        serde_json::from_reader::<_, Value>(flate2::read::ZlibDecoder::new(&receive()[..])).unwrap(),
        expected
    );

    push("gelf-compression-type=none", &b"x".repeat(3000));
    let chunks = [(); 3].map(|()| receive());
    for (index, chunk) in (0..).zip(&chunks) {
        assert_eq!(chunk[..12], [&[0x1e, 0x0f][..], &chunks[0][2..10], &[index, 3]].concat());
    }
    let message: Value = serde_json::from_slice(&chunks.map(|chunk| chunk[12..].to_vec()).concat()).unwrap();
    assert_eq!(message["short_message"], "x".repeat(3000));

    let (listener, address) = tcp();
    let (forwarder, _) = start(&format!("gelf gelf-address=tcp://{address}"));
    forwarder.push(Stdout, time(), b"a\0b\nc\n");
    forwarder.finish();
    let messages = BufReader::new(accept(&listener)).split(0);
    let texts =
        messages.map(|json| serde_json::from_slice::<Value>(&json.unwrap()).unwrap()["short_message"].take());
    assert_eq!(Vec::from_iter(texts), ["a\0b", "c"]);
}

#[test]
fn fluentd_gets_a_line_again_until_it_acknowledges_it() {
    let (listener, address) = tcp();
    let (forwarder, reports) = start(&format!("fluentd fluentd-address={address} fluentd-request-ack=true"));
    forwarder.push(Stdout, time(), b"hello\n");
    let read = |stream: &TcpStream| rmp_serde::from_read::<_, (String, u64, Fields, Fields)>(stream).unwrap();
    let (tag, seconds, record, _) = read(&accept(&listener));
    assert_eq!((&*tag, seconds), ("my tag", 1_767_323_045));
    let expected = json!({
        "container_id": "0123456789abcdef", "container_name": "/web.1", "source": "stdout", "log": "hello", "com.a/b": "1\n2",
    });
    assert_eq!(json!(record), expected);
    let mut stream = accept(&listener);
    let (_, _, again, options) = read(&stream);
    assert_eq!(again, record);
    stream.write_all(&rmp_serde::to_vec(&json!({ "ack": options["chunk"] })).unwrap()).unwrap();
    forwarder.finish();
    assert_eq!(reports.try_recv().ok(), None);

    let (forwarder, _) =
        start(&format!("fluentd fluentd-address={address} fluentd-sub-second-precision=true"));
    forwarder.push(Stdout, time(), b"hello\n");
    let mut head = [0; 18];
    accept(&listener).read_exact(&mut head).unwrap();
    let time = [1_767_323_045_u32.to_be_bytes(), 6_007_000_u32.to_be_bytes()].concat();
    assert_eq!(head[..], [&b"\x94\xa6my tag\xd7\0"[..], &time].concat());
}

#[test]
fn fluentd_gets_the_bytes_of_a_line_in_any_encoding() {
    let (listener, address) = tcp();
    let (forwarder, _) = start(&format!("fluentd fluentd-address={address}"));
    forwarder.push(Stdout, time(), b"caf\xe9\n");
    let (mut stream, mut bytes) = (accept(&listener), Vec::new());
    forwarder.finish();
    stream.read_to_end(&mut bytes).unwrap();
    assert!(bytes.ends_with(b"\xa3log\xdb\0\0\0\x04caf\xe9\x80"), "{bytes:x?}");
}

#[test]
fn only_the_stream_that_has_lost_output_begins_a_new_line() {
    let queue = Queue::new(1, u64::MAX);
    [Stdout; 2].into_iter().for_each(|source| queue.push(source, time(), &[b'x'; LINE_BYTES]));
    let follow_gaps = [Stderr, Stdout, Stdout].map(|source| {
        let before = queue.pop().unwrap().follows_gap;
        queue.push(source, time(), b"a\n");
        before
    });
    assert_eq!((follow_gaps, queue.pop().unwrap().follows_gap), ([false, false, true], false));
}

#[test]
fn a_destination_that_comes_back_gets_the_buffer_and_one_report() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("log");
    let (forwarder, reports) =
        start(&format!("syslog syslog-address=unix://{} max-buffer-size=400", path.display()));
    (0..100).for_each(|number| forwarder.push(Stdout, time(), format!("{number}\n").as_bytes()));
    let socket = unixgram(&path);
    let next = || text(|buffer| socket.recv(buffer)).split_once("]: ").unwrap().1.to_owned();
    (0..5).for_each(|number| assert_eq!(next(), format!("{number}\n")));
    // The sender takes the first line out of the buffer at any moment, which may make room for any later one.
    let (sent, report) = match next() {
        line if line.trim_end().parse().is_ok_and(|number: u8| number >= 5) => (6, next()),
        line => (5, line),
    };
    assert!(
        report.starts_with(&format!("swarm-logger: {} lines were not sent to unix://", 100 - sent)),
        "{report}"
    );
    forwarder.push(Stdout, time(), b"later\n");
    assert_eq!(next(), "later\n");
    forwarder.finish();
    assert_eq!(Vec::from_iter(reports.try_iter()), [report]);
}

#[test]
fn no_line_is_lost_when_the_destination_closes_the_connection() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("log");
    let listener = UnixListener::bind(&path).unwrap();
    let (forwarder, _) = start(&format!("syslog syslog-address=unix://{}", path.display()));
    for text in ["first\n", "second\n"] {
        forwarder.push(Stdout, time(), text.as_bytes());
        let mut line = String::new();
        BufReader::new(listener.accept().unwrap().0).read_line(&mut line).unwrap();
        assert!(line.ends_with(text), "{line}");
    }
}

#[test]
fn the_end_does_not_wait_for_a_destination_that_is_away_or_stuck() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("log");
    let report = || {
        let (forwarder, reports) = start(&format!("syslog syslog-address=unix://{}", path.display()));
        forwarder.push(Stdout, time(), &b"line\n".repeat(100_000));
        forwarder.finish();
        String::from_iter(reports.try_iter())
    };
    let away = format!(
        "100000 lines were not sent to unix://{}: No such file or directory (os error 2)",
        path.display()
    );
    assert_eq!(report(), format!("swarm-logger: {away}\n"));
    let _stuck = UnixListener::bind(&path).unwrap();
    assert!(report().ends_with(": it took them too slowly\n"));
}
