//! Checks the container of a service. Settings that no node accepts are left to `runnable`, and rules that depend on
//! the machine to the node's runtime.

use proto::model::{ImageReference, Signal};
use proto::wire::ContainerSpec;

use super::{device, health, limits, mount, name_resolution};
use crate::error::Error;

pub fn check(field: &str, container: &ContainerSpec) -> Result<(), Error> {
    let at = |name: &str| format!("{field}.{name}");
    let image = container.image.parse::<ImageReference>();
    image.map_err(|remedy| Error::invalid(at("image"), &container.image, remedy.to_string()))?;
    limits::map(&at("labels"), &container.labels)?;
    limits::map(&at("sysctls"), &container.sysctls)?;
    for (name, entries) in [
        ("command", container.command.len()),
        ("args", container.args.len()),
        ("env", container.env.len()),
        ("groups", container.groups.len()),
        ("capability_add", container.capability_add.len()),
        ("capability_drop", container.capability_drop.len()),
        ("ulimits", container.ulimits.len()),
        ("devices", container.devices.len()),
    ] {
        limits::count(&at(name), entries)?;
    }
    check_env(&at("env"), &container.env)?;
    name_resolution::check(field, container)?;
    check_signal(&at("stop_signal"), &container.stop_signal)?;
    check_grace_period(&at("stop_grace_period"), container.stop_grace_period)?;
    check_no_nul(field, container)?;
    if let Some(health) = &container.healthcheck {
        health::check(&at("healthcheck"), health)?;
    }
    if !container.dir.is_empty() && !container.dir.starts_with('/') {
        return Err(Error::invalid(at("dir"), &container.dir, "an absolute path is needed"));
    }
    if container.pids_limit < -1 {
        return Err(Error::invalid(
            at("pids_limit"),
            container.pids_limit,
            "0 or -1 (no limit) or more is needed",
        ));
    }
    for (i, entry) in container.devices.iter().enumerate() {
        let field = at(&format!("devices[{i}]"));
        limits::length(&field, entry)?;
        device::check(&field, entry)?;
    }
    mount::check(&at("mounts"), &container.mounts)
}

fn check_env(field: &str, env: &[String]) -> Result<(), Error> {
    let without_name = env.iter().position(|variable| variable.is_empty() || variable.starts_with('='));
    without_name.map_or(Ok(()), |i| {
        Err(Error::invalid(format!("{field}[{i}]"), &env[i], "NAME=VALUE or NAME is needed"))
    })
}

fn check_signal(field: &str, signal: &str) -> Result<(), Error> {
    if signal.is_empty() || signal.parse::<Signal>().is_ok() {
        return Ok(());
    }
    Err(Error::invalid(field, signal, "a signal such as SIGTERM or 15 is needed"))
}

fn check_grace_period(field: &str, period: Option<prost_types::Duration>) -> Result<(), Error> {
    let Some(period) = period else { return Ok(()) };
    if std::time::Duration::try_from(period).is_ok() {
        return Ok(());
    }
    Err(Error::invalid(field, format!("{}s", period.seconds), "0 or more is needed"))
}

/// The kernel accepts no string with a zero byte.
fn check_no_nul(field: &str, container: &ContainerSpec) -> Result<(), Error> {
    let lists = [("command", &container.command), ("args", &container.args), ("env", &container.env)];
    let lists = lists.into_iter().chain([("groups", &container.groups)]);
    let single = [("dir", &container.dir), ("user", &container.user)];
    let all = lists.flat_map(|(name, list)| list.iter().map(move |text| (name, text)));
    match all.chain(single).find(|(_, text)| text.contains('\0')) {
        Some((name, text)) => {
            Err(Error::invalid(format!("{field}.{name}"), text.escape_debug(), "a zero byte is not allowed"))
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use proto::wire::Mount;

    use super::*;

    fn container(change: impl FnOnce(&mut ContainerSpec)) -> Result<(), Error> {
        let mut container = ContainerSpec { image: "nginx".into(), ..Default::default() };
        change(&mut container);
        check("task.container", &container)
    }

    fn refusal(change: impl FnOnce(&mut ContainerSpec)) -> String {
        container(change).unwrap_err().to_string()
    }

    fn mount(kind: i32, source: &str, target: &str) -> Mount {
        Mount { r#type: kind, source: source.into(), target: target.into(), ..Default::default() }
    }

    #[test]
    fn volumes_of_nodes_are_accepted_and_those_of_the_cluster_are_not() {
        container(|c| c.mounts.push(mount(1, "data", "/data"))).unwrap();
        assert!(
            refusal(|c| c.mounts.push(mount(4, "data", "/data"))).contains("docs/reference/differences.md")
        );
    }

    #[test]
    fn fields_are_named() {
        for (field, refused) in [
            ("env[1]", refusal(|c| c.env = vec!["A=1".into(), "=x".into()])),
            ("dir", refusal(|c| c.dir = "tmp".into())),
            ("stop_signal", refusal(|c| c.stop_signal = "65".into())),
            ("stop_signal", refusal(|c| c.stop_signal = "SIGNONE".into())),
            ("args", refusal(|c| c.args.push("a\0b".into()))),
            ("mounts[0].source", refusal(|c| c.mounts.push(mount(0, "data", "/data")))),
            ("mounts[0].target", refusal(|c| c.mounts.push(mount(2, "", "data")))),
            ("mounts[1].target", refusal(|c| c.mounts = vec![mount(2, "", "/a"), mount(2, "", "/a/")])),
        ] {
            assert!(refused.starts_with(&format!("task.container.{field} has the value")), "{refused}");
        }
    }
}
