//! Converts what Traefik calls a service: the port of the tasks, and the way to talk to them.

use compose::Node;

use super::draft::Draft;
use super::setup::local_name;
use super::values::Values;

/// `services` are defined in the labels of `container`, and `name` is the router's choice.
pub(super) fn convert(
    draft: &mut Draft,
    container: &Node,
    services: &Values,
    name: Option<&str>,
) -> Result<(), String> {
    let service = choose(services, name)?;
    service.only(&["loadbalancer"])?;
    let settings = service.section("loadbalancer");
    settings.only(&[
        "server.port",
        "server.scheme",
        "sticky",
        "passhostheader",
        "healthcheck",
        "proxyprotocol.version",
    ])?;

    if let Some(port) = settings.get("server.port") {
        draft.port = port.parse().map_err(|_| format!("{port:?} is no port"))?;
    } else {
        draft.port = exposed_port(container).ok_or(
            "the port is unknown, so add a label with loadbalancer.server.port, or traefik.port in Traefik 1",
        )?;
    }

    match settings.get("server.scheme").unwrap_or("http").to_lowercase().as_str() {
        "http" => {}
        "h2c" => draft.switch_on("h2c"),
        "https" => {
            draft.switch_on("task-tls");
            draft.note("task-tls verifies the tasks: for a private certificate, use task-tls=config:CA");
        }
        other => return Err(format!("routes do not speak {other}")),
    }

    if settings.switch("passhostheader") == Some(false) {
        return Err(
            "it hides the host name from the tasks, for which a route needs request-header=Host:NAME".into(),
        );
    }
    if let Some(version) = settings.get("proxyprotocol.version") {
        draft.set("proxy-protocol", format!("v{version}"));
    }
    if settings.is_on("sticky") || settings.enables("sticky.cookie") {
        draft.switch_on("sticky");
        if settings.section("sticky.cookie").only(&["secure", "httponly"]).is_err() {
            draft.note("the settings of the sticky cookie are left out, because a route chooses its own");
        }
    }
    if settings.enables("healthcheck") {
        draft.note("Traefik's health check is left out, because routes follow the service's own healthcheck");
    }
    Ok(())
}

fn choose(services: &Values, name: Option<&str>) -> Result<Values, String> {
    let mut services = services.sections();
    match name {
        Some(name) if name.ends_with("@internal") => Err(format!("{name} is a part of Traefik itself")),
        Some(name) => services
            .remove(&local_name(name))
            .ok_or_else(|| format!("it leads to {name}, which these labels do not define")),
        None if services.len() > 1 => Err("it does not say to which of several services it leads".into()),
        None => Ok(services.into_values().next().unwrap_or_default()),
    }
}

/// Traefik would also look at the image. A published port is no hint, since it often has another purpose.
fn exposed_port(container: &Node) -> Option<u16> {
    let [only] = container.items("expose") else { return None };
    only.text()?.trim_end_matches("/tcp").parse().ok()
}
