//! Converts what Traefik calls a service: the port of the tasks, and the way to talk to them.

use compose::Node;

use super::draft::Draft;
use super::port::{self, Port};
use super::setup::{Setup, local_name};
use super::values::Values;

/// `services` are defined in the labels of `container`, and `name` is the router's choice.
pub(super) fn convert(
    draft: &mut Draft,
    setup: &Setup,
    container: &Node,
    services: &Values,
    name: Option<&str>,
) -> Result<(), String> {
    if name == Some("noop@internal") {
        draft.port = Port::Noop;
        return Ok(());
    }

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
        "serverstransport",
        "responseforwarding.flushinterval",
    ])?;

    if let Some(text) = settings.get("server.port") {
        draft.port = Port::Known(text.parse().map_err(|_| format!("{text:?} is no port"))?);
    } else if let Some(number) = port::lowest(setup, container) {
        draft.port = Port::Known(number);
        draft.note(format!("no label names the port, and {number} is the container's lowest"));
    } else if let Some(number) = port::only_exposed(container) {
        draft.port = Port::Known(number);
    }

    let scheme = settings.get("server.scheme").unwrap_or("http").to_lowercase();
    convert_transport(draft, &scheme, &setup.transport(settings.get("serverstransport"))?)?;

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

fn convert_transport(draft: &mut Draft, scheme: &str, transport: &Values) -> Result<(), String> {
    transport.only(&[
        "insecureskipverify",
        "servername",
        "rootcas",
        "forwardingtimeouts",
        "maxidleconnsperhost",
        "disablehttp2",
    ])?;

    match scheme {
        "http" => return Ok(()),
        "h2c" => {
            draft.switch_on("h2c");
            return Ok(());
        }
        "https" if transport.is_on("insecureskipverify") => draft.set("task-tls", "insecure"),
        "https" => {
            draft.switch_on("task-tls");
            draft.note("task-tls verifies the tasks: for a private certificate, use task-tls=config:CA");
        }
        other => return Err(format!("routes do not speak {other}")),
    }

    if let Some(name) = transport.get("servername") {
        draft.set("task-tls-name", name);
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
