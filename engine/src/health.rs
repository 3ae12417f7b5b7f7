//! Health checks of tasks and of users' containers.
//!
//! This module derives a container's check from its settings and its image. The runtime executes it, and [`Monitor`] decides
//! when it runs and what its results mean.

mod monitor;

use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use monitor::{Health, HealthStatus, Monitor, Probe, Recovery};

// Docker's defaults.
const INTERVAL: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(30);
const START_INTERVAL: Duration = Duration::from_secs(5);
const RETRIES: u32 = 3;
const SHELL: [&str; 2] = ["/bin/sh", "-c"];

/// The settings of a health check. For an empty or zero field the image's value applies, and then Docker's default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HealthSettings {
    /// `NONE`, or `CMD` and a program with its arguments, or `CMD-SHELL` and a line for the image's shell.
    pub test: Vec<String>,
    pub interval: Duration,
    pub timeout: Duration,
    pub start_period: Duration,
    pub start_interval: Duration,
    pub retries: u32,
}

/// A health check with all its settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthCheck {
    pub command: Vec<String>,
    /// The time from the end of one run to the start of the next.
    pub interval: Duration,
    pub timeout: Duration,
    /// After so many failures in a row, the container is unhealthy.
    pub retries: u32,
    /// Failures within this time from the container's start do not count.
    pub start_period: Duration,
    pub start_interval: Duration,
}

/// The result of one run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Probed {
    /// `None` if the check has timed out or could not be started; `output` then has the reason.
    pub exit_code: Option<u32>,
    /// The first part of the output.
    pub output: String,
}

impl Probed {
    pub fn succeeded(&self) -> bool {
        self.exit_code == Some(0)
    }
}

impl HealthSettings {
    /// Fills in missing settings one by one, as Docker does. `None`: there is no health check.
    pub(crate) fn merge(&self, image: &Self, shell: Option<&[String]>) -> Option<HealthCheck> {
        let test = if self.test.is_empty() { &image.test } else { &self.test };
        let time = |field: fn(&Self) -> Duration, default| {
            [field(self), field(image)].into_iter().find(|time| !time.is_zero()).unwrap_or(default)
        };
        Some(HealthCheck {
            command: command(test, shell)?,
            interval: time(|settings| settings.interval, INTERVAL),
            timeout: time(|settings| settings.timeout, TIMEOUT),
            start_period: time(|settings| settings.start_period, Duration::ZERO),
            start_interval: time(|settings| settings.start_interval, START_INTERVAL),
            retries: [self.retries, image.retries].into_iter().find(|n| *n > 0).unwrap_or(RETRIES),
        })
    }
}

/// An unknown kind, which only an image can have, means no health check.
fn command(test: &[String], shell: Option<&[String]>) -> Option<Vec<String>> {
    let (kind, rest) = test.split_first()?;
    let command = match kind.as_str() {
        "CMD" => rest.to_vec(),
        "CMD-SHELL" => match shell {
            Some(shell) if !shell.is_empty() => [shell, rest].concat(),
            _ => [&SHELL.map(str::to_owned)[..], rest].concat(),
        },
        _ => return None,
    };
    (!rest.is_empty()).then_some(command)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn test(words: &[&str]) -> HealthSettings {
        HealthSettings { test: words.iter().map(|word| (*word).to_owned()).collect(), ..Default::default() }
    }

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn missing_fields_are_taken_from_the_image() {
        let image = HealthSettings {
            interval: seconds(7),
            timeout: seconds(2),
            retries: 9,
            ..test(&["CMD", "from-image"])
        };
        let own = HealthSettings { interval: seconds(1), start_period: seconds(4), ..Default::default() };
        let check = own.merge(&image, None).unwrap();
        assert_eq!(check.command, ["from-image"]);
        assert_eq!((check.interval, check.timeout, check.retries), (seconds(1), seconds(2), 9));
        assert_eq!((check.start_period, check.start_interval), (seconds(4), seconds(5)));

        let check = test(&["CMD", "own"]).merge(&HealthSettings::default(), None).unwrap();
        assert_eq!(check.command, ["own"]);
        assert_eq!((check.interval, check.timeout, check.retries), (seconds(30), seconds(30), 3));
        assert_eq!(check.start_period, Duration::ZERO);
    }

    #[test]
    fn the_command_depends_on_the_kind_of_check() {
        let image = test(&["CMD-SHELL", "curl x || exit 1"]);
        let own = HealthSettings::default();
        assert_eq!(own.merge(&image, None).unwrap().command, ["/bin/sh", "-c", "curl x || exit 1"]);
        let shell = ["/bin/ash".to_owned(), "-ec".to_owned()];
        assert_eq!(own.merge(&image, Some(&shell)).unwrap().command, ["/bin/ash", "-ec", "curl x || exit 1"]);
        for own in [test(&["NONE"]), test(&["SOMETHING", "x"]), test(&["CMD"])] {
            assert_eq!(own.merge(&image, None), None, "{own:?}");
        }
        assert_eq!(own.merge(&own, None), None);
    }
}
