use std::time::Duration;

use proptest::prelude::*;

use super::*;

/// `line` has the driver and its options, separated by `;`.
fn parse(line: &str) -> Result<LogConfig, Error> {
    let mut words = line.split(';');
    let name = words.next().unwrap();
    let options = words.map(|word| word.split_once('=').unwrap());
    LogConfig::parse(name, &options.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

fn remote(line: &str) -> Remote {
    parse(line).unwrap().remote.unwrap()
}

#[test]
fn drivers_have_their_default_files() {
    let files = |line| parse(line).unwrap().files;
    assert_eq!([files(""), files("JSON-File;max-size=;cache-disabled=true")], [Some(Files::default()); 2]);
    assert_eq!([files("local"), files("journald")], [Some(LOCAL_FILES); 2]);
    assert_eq!([files("none;any=1"), files("syslog;cache-disabled=TRUE")], [None; 2]);
    let small = Files { max_bytes: Some(1), max_files: Some(1), compress: false };
    assert_eq!(files("fluentd;cache-max-size=1;max-file=1;cache-compress=0"), Some(small));
}

#[test]
fn sizes_have_the_usual_spellings() {
    let size = |text: &str| parse(&format!("local;max-size={text}")).ok()?.files?.max_bytes;
    for text in ["10m", "10M", "10MB", "10 MiB", "10Mi", "10240k", "10485760", "10485760b"] {
        assert_eq!(size(text), Some(10 << 20), "{text}");
    }
    assert_eq!([size("1.5g"), size("-1")], [Some(3 << 29), Some(u64::MAX)]);
    for text in ["0", "0.1", "-2", "m", "10x", "nan", "inf", "9999999p"] {
        assert_eq!(size(text), None, "{text}");
    }
}

#[test]
fn addresses_get_their_defaults() {
    for (line, address) in [
        ("journald", "unixgram:///run/systemd/journal/socket"),
        ("syslog", "unix:///dev/log"),
        ("syslog;syslog-address=UDP://logs.example", "udp://logs.example:514"),
        ("syslog;syslog-address=tcp+tls://[2001:db8::1]", "tcp+tls://[2001:db8::1]:514"),
        ("gelf;gelf-address=tcp://[::1]:12201/", "tcp://[::1]:12201"),
        ("fluentd", "tcp://127.0.0.1:24224"),
        ("fluentd;fluentd-address=:1", "tcp://127.0.0.1:1"),
        ("fluentd;fluentd-address=tls://logs", "tcp+tls://logs:24224"),
        ("fluentd;fluentd-address=unix:///run/f.sock", "unix:///run/f.sock"),
    ] {
        assert_eq!(remote(line).address.to_string(), address, "{line}");
    }
}

#[test]
fn options_of_remote_drivers_are_read() {
    let syslog = remote("syslog;syslog-facility=LOCAL0;syslog-format=RFC5424;max-buffer-size=4m");
    assert_eq!(syslog.protocol, Protocol::Syslog { facility: 16, format: SyslogFormat::Rfc5424 });
    assert_eq!(syslog.buffer_bytes, 4 << 20);
    let gelf = |line| remote(line).protocol;
    assert_eq!(
        gelf("gelf;gelf-address=udp://a:1"),
        Protocol::Gelf { compression: Compression::Gzip, level: 1 }
    );
    assert_eq!(
        gelf("gelf;gelf-address=tcp://a:1"),
        Protocol::Gelf { compression: Compression::None, level: 1 }
    );
    let fluentd =
        remote("fluentd;fluentd-retry-wait=1M30S;fluentd-write-timeout=0;fluentd-read-timeout=1.5s");
    assert_eq!(fluentd.retry_pause, Duration::from_secs(90));
    assert_eq!((fluentd.write_timeout, fluentd.read_timeout), (None, Some(Duration::from_millis(1500))));
}

#[test]
fn a_refusal_names_option_and_value() {
    for (line, beginning) in [
        ("splunk", r#"name has the value "splunk", expected json-file, local"#),
        (
            "local;splunk-token=t",
            r#"options has the value "splunk-token", expected an option of local: max-size"#,
        ),
        (";max-file=0", r#"options.max-file has the value "0", expected 1 or more"#),
        (";tag={{.Nmae}}", r#"options.tag has the value "{{.Nmae}}", expected a text"#),
        (";tag={{.Name", "options.tag"),
        (";mode=fast", "options.mode"),
        ("journald;mode=blocking", r#"options.mode has the value "blocking", expected non-blocking"#),
        ("journald;max-size=1m;cache-max-size=2m", "options.cache-max-size"),
        ("gelf", r#"options.gelf-address has the value "", expected udp://host:port"#),
        ("gelf;gelf-address=udp://a", "options.gelf-address"),
        ("gelf;gelf-address=tcp://a:1;gelf-compression-type=gzip", "options.gelf-compression-type"),
        ("gelf;gelf-address=udp://a:1;gelf-tcp-max-reconnect=1", "options.gelf-tcp-max-reconnect"),
        ("gelf;gelf-address=udp://a:1;gelf-compression-level=10", "options.gelf-compression-level"),
        ("syslog;syslog-address=tcp://a:65536", "options.syslog-address"),
        ("syslog;syslog-address=unix://log", "options.syslog-address"),
        ("syslog;syslog-address=tcp://a;syslog-tls-ca-cert=/ca", "options.syslog-tls-ca-cert"),
        ("syslog;syslog-address=tcp+tls://a;syslog-tls-key=/key", "options.syslog-tls-key"),
        ("syslog;syslog-facility=24", "options.syslog-facility"),
        ("fluentd;fluentd-async=maybe", "options.fluentd-async"),
        ("fluentd;fluentd-retry-wait=-1s", "options.fluentd-retry-wait"),
    ] {
        let error = parse(line).unwrap_err().to_string();
        assert!(error.starts_with(beginning), "{line}: {error}");
    }
}

#[test]
fn placeholders_of_a_tag_are_replaced() {
    let tag = parse(r#";tag=a/{{ .Name }}/{{index .ContainerLabels "b.c"}}}"#).unwrap().tag.unwrap();
    let expanded = tag.expand(|placeholder| match placeholder {
        Placeholder::Name => "web",
        Placeholder::Label(name) if name == "b.c" => "front",
        _ => "?",
    });
    assert_eq!(expanded, "a/web/front}");
}

proptest! {
    #[test]
    fn an_address_is_the_same_after_it_was_printed(text in r"(udp|tcp|tcp\+tls|unix|unixgram)://[\[\]a1:/.é]{0,9}") {
        if let Ok(config) = parse(&format!("syslog;syslog-address={text}")) {
            let address = config.remote.unwrap().address;
            prop_assert_eq!(remote(&format!("syslog;syslog-address={address}")).address, address);
        }
    }

    #[test]
    fn any_value_is_read_or_refused_in_one_line(
        name in "tag|max-size|max-file|fluentd-address|fluentd-retry-wait",
        value in r#"(\{\{|\}\}|index |\.ContainerLabels|[0-9]{1,20}|[-.:"`ékmsh \n]){0,6}"#,
    ) {
        if let Err(error) = parse(&format!("fluentd;{name}={value}")) {
            prop_assert_eq!(error.field(), format!("options.{name}"));
            prop_assert!(!error.to_string().contains('\n'));
        }
    }
}
