//! The health check options of services and containers.

use std::time::Duration;

use anyhow::{Result, bail};
use clap::Args;
use clap::builder::BoolishValueParser;
use proto::wire;
use serde_json::{Value, json};

use crate::units;

#[derive(Debug, Args)]
pub struct Health {
    /// Shell command that checks whether a container is healthy; an empty one restores the image's check
    #[arg(long, value_name = "COMMAND")]
    health_cmd: Option<String>,
    /// Time between two checks; 0 for the image's setting, or 30s if it has none
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    health_interval: Option<Duration>,
    /// Timeout of a check; 0 for the image's setting, or 30s if it has none
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    health_timeout: Option<Duration>,
    /// Consecutive failures that make a container unhealthy; 0 for the image's setting, or 3 if it has none
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    health_retries: Option<i32>,
    /// Time after the start of a container in which failed checks do not count; 0 for the image's setting, if it
    /// has one
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    health_start_period: Option<Duration>,
    /// Time between two checks in the start period; 0 for the image's setting, or 5s if it has none
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    health_start_interval: Option<Duration>,
    /// Disable the health check, even if the image has one
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true", hide_default_value = true, value_name = "BOOL", value_parser = BoolishValueParser::new(), action = clap::ArgAction::Set)]
    no_healthcheck: bool,
}

impl Health {
    /// Applies the options that were given to the container; other settings stay as they are.
    pub fn apply(&self, container: &mut wire::ContainerSpec) -> Result<()> {
        let given = self.first_given_option();
        if self.no_healthcheck {
            if let Some(option) = given {
                bail!("--no-healthcheck conflicts with {option}: give one of them");
            }
            let none = wire::HealthConfig { test: vec!["NONE".into()], ..Default::default() };
            container.healthcheck = Some(none);
        }
        if given.is_some() {
            self.change(container.healthcheck.get_or_insert_default());
        }
        Ok(())
    }

    /// The `HealthConfig` of the Engine API, or `null` if no option was given.
    pub fn json(&self) -> Result<Value> {
        let mut container = wire::ContainerSpec::default();
        self.apply(&mut container)?;
        let nanos =
            |time: Option<Duration>| time.map(|time| i64::try_from(time.as_nanos()).unwrap_or(i64::MAX));
        Ok(container.healthcheck.map_or(Value::Null, |health| {
            json!({
                "Test": health.test,
                "Retries": health.retries,
                "Interval": nanos(self.health_interval),
                "Timeout": nanos(self.health_timeout),
                "StartPeriod": nanos(self.health_start_period),
                "StartInterval": nanos(self.health_start_interval),
            })
        }))
    }

    /// The flag of the first option that was given, apart from `--no-healthcheck`.
    fn first_given_option(&self) -> Option<&'static str> {
        let options = [
            (self.health_cmd.is_some(), "--health-cmd"),
            (self.health_interval.is_some(), "--health-interval"),
            (self.health_timeout.is_some(), "--health-timeout"),
            (self.health_retries.is_some(), "--health-retries"),
            (self.health_start_period.is_some(), "--health-start-period"),
            (self.health_start_interval.is_some(), "--health-start-interval"),
        ];
        options.into_iter().find(|(given, _)| *given).map(|(_, option)| option)
    }

    fn change(&self, health: &mut wire::HealthConfig) {
        // As in Docker, setting any option of the check enables it again.
        if health.test.first().is_some_and(|kind| kind == "NONE") {
            health.test.clear();
        }
        match self.health_cmd.as_deref() {
            None => {}
            Some("") => health.test.clear(),
            Some(line) => health.test = vec!["CMD-SHELL".into(), line.into()],
        }
        let times = [
            (&mut health.interval, self.health_interval),
            (&mut health.timeout, self.health_timeout),
            (&mut health.start_period, self.health_start_period),
            (&mut health.start_interval, self.health_start_interval),
        ];
        for (field, given) in times {
            if let Some(time) = given {
                *field = time.try_into().ok();
            }
        }
        health.retries = self.health_retries.unwrap_or(health.retries);
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        health: Health,
    }

    fn apply(container: &mut wire::ContainerSpec, options: &[&str]) -> Result<()> {
        let options = [&["line"], options].concat();
        CommandLine::try_parse_from(options).unwrap().health.apply(container)
    }

    fn test(container: &wire::ContainerSpec) -> &[String] {
        container.healthcheck.as_ref().map_or(&[], |health| &health.test)
    }

    #[test]
    fn only_the_given_options_are_changed() {
        let mut container = wire::ContainerSpec::default();
        apply(&mut container, &[]).unwrap();
        assert_eq!(container.healthcheck, None);
        apply(
            &mut container,
            &["--health-cmd", "a || b", "--health-interval", "2s", "--health-retries", "1"],
        )
        .unwrap();
        assert_eq!(test(&container), ["CMD-SHELL", "a || b"]);
        apply(&mut container, &["--health-start-period", "1m"]).unwrap();
        let health = container.healthcheck.clone().unwrap();
        assert_eq!((health.interval.unwrap().seconds, health.retries), (2, 1));
        assert_eq!(health.start_period.unwrap().seconds, 60);
        apply(&mut container, &["--health-cmd", ""]).unwrap();
        assert!(test(&container).is_empty(), "the image's again");
        apply(&mut container, &["--no-healthcheck"]).unwrap();
        assert_eq!(test(&container), ["NONE"]);
        apply(&mut container, &["--health-timeout", "0"]).unwrap();
        assert!(test(&container).is_empty());
    }

    #[test]
    fn no_healthcheck_conflicts_with_other_options() {
        let refused =
            apply(&mut wire::ContainerSpec::default(), &["--no-healthcheck", "--health-retries", "2"]);
        assert_eq!(
            refused.unwrap_err().to_string(),
            "--no-healthcheck conflicts with --health-retries: give one of them"
        );
    }
}
