//! Checks the container of a service against the managers' own limits and conventions. Settings that no node accepts
//! are left to `runnable`, and rules that depend on the machine to the node's runtime.

use std::fmt::{self, Display};

use proto::model::{ContainerSpec, ImageReference, LifecycleHook, Namespace};

use super::{health, limits, mount, name_resolution};
use crate::error::Error;

pub fn check(field: &str, container: &ContainerSpec) -> Result<(), Error> {
    #[rustfmt::skip]
    let ContainerSpec {
        image, labels, command, args, env, dir, user, groups, health_check, hosts, dns, mounts, devices, capability_add,
        capability_drop, sysctls, ulimits, pid, post_start, pre_stop,
        // Checked by `runnable` and `data`.
        hostname: _, privileges: _, oom_score_adj: _, data_references: _,
        // Every value is valid.
        registry_auth: _, init: _, tty: _, open_stdin: _, stop_signal: _, stop_grace_period: _, read_only: _,
        privileged: _, pids_limit: _, ipc: _,
    } = container;
    let at = |name: &'static str| fmt::from_fn(move |f| write!(f, "{field}.{name}"));
    image
        .parse::<ImageReference>()
        .map_err(|remedy| Error::invalid(at("image"), image, remedy.to_string()))?;
    limits::map(at("labels"), labels)?;
    limits::map(at("sysctls"), sysctls)?;
    for (name, entries) in [
        ("command", command.len()),
        ("args", args.len()),
        ("env", env.len()),
        ("groups", groups.len()),
        ("hosts", hosts.len()),
        ("capability_add", capability_add.len()),
        ("capability_drop", capability_drop.len()),
        ("ulimits", ulimits.len()),
        ("devices", devices.len()),
    ] {
        limits::count(at(name), entries)?;
    }
    check_env(at("env"), env)?;
    for (name, texts) in [("command", command), ("args", args), ("env", env), ("groups", groups)] {
        texts.iter().try_for_each(|text| check_no_nul(at(name), text))?;
    }
    if matches!(pid, Namespace::Shareable | Namespace::None) {
        return Err(Error::invalid(at("pid"), pid, "host or service:<name> is needed"));
    }
    check_hooks(at("post_start"), post_start)?;
    check_hooks(at("pre_stop"), pre_stop)?;
    check_no_nul(at("dir"), dir)?;
    check_no_nul(at("user"), user)?;
    if !dir.is_empty() && !dir.starts_with('/') {
        return Err(Error::invalid(at("dir"), dir, "an absolute path is needed"));
    }
    if let Some(dns) = dns {
        name_resolution::check_dns(&format!("{field}.dns_config"), dns)?;
    }
    if let Some(health_check) = health_check {
        health::check(&format!("{field}.healthcheck"), health_check)?;
    }
    for (i, device) in devices.iter().enumerate() {
        limits::length(format_args!("{field}.devices[{i}]"), device.text())?;
    }
    mount::check(at("mounts"), mounts)
}

fn check_hooks(field: impl fmt::Display, hooks: &[LifecycleHook]) -> Result<(), Error> {
    limits::count(&field, hooks.len())?;
    for (index, LifecycleHook { command, env, dir, user, privileged: _ }) in hooks.iter().enumerate() {
        let field = format!("{field}[{index}]");
        if command.first().is_none_or(String::is_empty) {
            return Err(Error::Refused { field, reason: "a hook needs a command".into() });
        }
        if !dir.is_empty() && !dir.starts_with('/') {
            return Err(Error::invalid(format!("{field}.dir"), dir, "an absolute path is needed"));
        }
        check_env(format!("{field}.env"), env)?;
        command.iter().chain(env).chain([dir, user]).try_for_each(|text| check_no_nul(&field, text))?;
    }
    Ok(())
}

fn check_env(field: impl Display, env: &[String]) -> Result<(), Error> {
    let without_name = env.iter().position(|variable| variable.is_empty() || variable.starts_with('='));
    without_name.map_or(Ok(()), |i| {
        Err(Error::invalid(format!("{field}[{i}]"), &env[i], "NAME=VALUE or NAME is needed"))
    })
}

/// The kernel accepts no string with a zero byte.
fn check_no_nul(field: impl Display, text: &str) -> Result<(), Error> {
    if text.contains('\0') {
        return Err(Error::invalid(field, text.escape_debug(), "a zero byte is not allowed"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proto::model::Mount;

    use super::*;

    fn refusal(change: impl FnOnce(&mut ContainerSpec)) -> String {
        let mut container = ContainerSpec { image: "nginx".into(), ..Default::default() };
        change(&mut container);
        check("task.container", &container).unwrap_err().to_string()
    }

    #[test]
    fn fields_are_named() {
        let mount = |target: &str| Mount { target: target.into(), ..Default::default() };
        for (field, refused) in [
            ("env[1]", refusal(|c| c.env = vec!["A=1".into(), "=x".into()])),
            ("dir", refusal(|c| c.dir = "tmp".into())),
            ("args", refusal(|c| c.args.push("a\0b".into()))),
            ("mounts[1].target", refusal(|c| c.mounts = vec![mount("/a"), mount("/a/")])),
        ] {
            assert!(refused.starts_with(&format!("task.container.{field} has the value")), "{refused}");
        }
    }
}
