//! The options that each driver has, and the kinds of their values.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::SignedDuration;

use crate::convert::Error;
use crate::units;

const MAX_DURATION: Duration = Duration::from_secs(24 * 3600);

/// Makes the text that lists the options of a driver: its own ones, and those of all drivers.
macro_rules! option_list {
    ($driver:literal, $own:literal) => {
        concat!(
            "an option of ",
            $driver,
            ": ",
            $own,
            "max-size, max-file, compress, tag, labels, labels-regex, env, env-regex, mode, max-buffer-size"
        )
    };
}

/// Docker's names for the files of remote drivers. It accepts them for every driver.
const CACHE_OPTIONS: [&str; 4] = ["cache-disabled", "cache-max-size", "cache-max-file", "cache-compress"];

fn known_options(driver: &str) -> &'static str {
    match driver {
        "local" => option_list!("local", ""),
        "journald" => option_list!("journald", ""),
        "syslog" => option_list!(
            "syslog",
            "syslog-address, syslog-facility, syslog-format, syslog-tls-ca-cert, syslog-tls-cert, syslog-tls-key, \
             syslog-tls-skip-verify, "
        ),
        "fluentd" => option_list!(
            "fluentd",
            "fluentd-address, fluentd-async, fluentd-async-reconnect-interval, fluentd-buffer-limit, \
             fluentd-max-retries, fluentd-retry-wait, fluentd-request-ack, fluentd-sub-second-precision, \
             fluentd-read-timeout, fluentd-write-timeout, "
        ),
        "gelf" => option_list!(
            "gelf",
            "gelf-address, gelf-compression-type, gelf-compression-level, gelf-tcp-max-reconnect, \
             gelf-tcp-reconnect-delay, "
        ),
        _ => option_list!("json-file", ""),
    }
}

/// Options whose names the driver knows. Each method returns `None` for one that is absent or empty.
pub(super) struct Options<'a>(&'a BTreeMap<String, String>);

impl<'a> Options<'a> {
    pub(super) fn of(driver: &str, options: &'a BTreeMap<String, String>) -> Result<Self, Error> {
        let expected = known_options(driver);
        let known = || expected.split([':', ',']).skip(1).map(str::trim).chain(CACHE_OPTIONS);
        // The value of an unknown option is left out, since it may be the token of another driver.
        match options.keys().find(|name| !known().any(|known| known == *name)) {
            Some(name) => Err(Error::invalid("options", name, expected)),
            None => Ok(Self(options)),
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<&'a str> {
        self.0.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    pub(super) fn invalid(&self, name: &str, expected: &'static str) -> Error {
        Error::invalid(format!("options.{name}"), self.get(name).unwrap_or_default(), expected)
    }

    /// Returns that one of two names for the same option which is used.
    pub(super) fn either(&self, name: &'static str, alias: &'static str) -> Result<&'static str, Error> {
        match (self.get(name), self.get(alias)) {
            (Some(_), Some(_)) => {
                Err(self.invalid(alias, "this option either with cache- or without, not both"))
            }
            (None, Some(_)) => Ok(alias),
            (_, None) => Ok(name),
        }
    }

    /// Fails if one of these options is set.
    pub(super) fn refuse(&self, names: &[&str], expected: &'static str) -> Result<(), Error> {
        let given = names.iter().find(|name| self.get(name).is_some());
        given.map_or(Ok(()), |name| Err(self.invalid(name, expected)))
    }

    pub(super) fn read<T>(
        &self,
        name: &str,
        parse: impl FnOnce(&str) -> Option<T>,
        expected: &'static str,
    ) -> Result<Option<T>, Error> {
        self.get(name).map(|text| parse(text).ok_or_else(|| self.invalid(name, expected))).transpose()
    }

    pub(super) fn word<T: Copy>(
        &self,
        name: &str,
        words: &[(&str, T)],
        expected: &'static str,
    ) -> Result<Option<T>, Error> {
        let find = |text: &str| words.iter().find(|(word, _)| word.eq_ignore_ascii_case(text));
        self.read(name, |text| find(text).map(|(_, value)| *value), expected)
    }

    pub(super) fn flag(&self, name: &str) -> Result<Option<bool>, Error> {
        let words = [("true", true), ("t", true), ("1", true), ("false", false), ("f", false), ("0", false)];
        self.word(name, &words, "true or false")
    }

    pub(super) fn count(&self, name: &str) -> Result<Option<u32>, Error> {
        self.read(name, |text| text.parse().ok(), "a number from 0 to 4294967295")
    }

    pub(super) fn size(&self, name: &str) -> Result<Option<u64>, Error> {
        let size = |text: &str| units::parse_bytes(text).ok().filter(|bytes| *bytes > 0);
        self.read(name, size, "a size of 1 byte or more, such as 512k, 10m or 1g")
    }

    /// A duration of 0 counts as absent.
    pub(super) fn duration(&self, name: &str) -> Result<Option<Duration>, Error> {
        let found = self.read(name, duration, "a duration of at most 24h, such as 500ms or 10s")?;
        Ok(found.filter(|duration| !duration.is_zero()))
    }
}

fn duration(text: &str) -> Option<Duration> {
    if text == "0" {
        return Some(Duration::ZERO);
    }
    let signed: SignedDuration = text.to_ascii_lowercase().parse().ok()?;
    Duration::try_from(signed).ok().filter(|duration| *duration <= MAX_DURATION)
}
