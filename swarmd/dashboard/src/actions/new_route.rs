//! Adds a route to a service.

use proto::model::{Route, Service, ServiceSpec};
use proto::wire::{UpdateServiceRequest, Version};
use tonic::Status;

use super::{Action, Dialog, Field, Form, entries, with_warnings, word_or_placeholder, words};
use crate::address::Address;
use crate::api::{Api, Result};
use crate::visit::Visit;

/// Each choice with its option. A name without one gets a certificate from ACME or, if it is internal, from the swarm.
const CERTIFICATES: [(&str, &str); 3] =
    [("Automatic", ""), ("From the swarm's own CA", ",tls=internal"), ("None: plain HTTP", ",tls=none")];

#[derive(Clone, Copy)]
pub struct AddRoute;

impl Action for AddRoute {
    /// The names of the services. They are read only for the dialog.
    type Object = Vec<String>;
    const ALL: &[(Self, &str, &str)] = &[(Self, "add", "Add route")];

    fn target(_: &Vec<String>) -> [&str; 2] {
        ["new-route", "any"]
    }

    fn dialog(self, services: &Vec<String>, input: &Address) -> Option<Dialog> {
        let service = match input.get("service") {
            "" => services.first().map_or("", String::as_str),
            chosen => chosen,
        };
        let mut command = words(&["service", "update"]);
        command.push(word_or_placeholder(service, "service"));
        command.extend([
            "--route-add".into(),
            word_or_placeholder(&route_text(input).unwrap_or_default(), "route"),
        ]);

        let certificates = CERTIFICATES.map(|(choice, _)| choice.into()).into();
        Some(Dialog {
            question: "Add a route".into(),
            effect: "No task restarts. If the service belongs to a stack, add the route to your project too, or its \
                     next deploy takes this back."
                .into(),
            fields: vec![
                Field::text("site", "Host name", input.get("site")).hint("With a path if you like: `example.com/api`."),
                Field::choice("service", "Service", services.clone(), service).narrow(),
                Field::text("port", "Port of its tasks", input.get("port")).narrow(),
                Field::choice("certificate", "Certificate", certificates, input.get("certificate")),
                Field::text("allow", "Allowed clients", input.get("allow"))
                    .optional()
                    .hint("Addresses or subnets, with commas. Empty means everybody."),
            ],
            command,
            ..Dialog::default()
        })
    }
}

impl AddRoute {
    pub(super) async fn perform(api: &Api, form: &Form) -> Result<String> {
        let text = route_text(&form.address)
            .ok_or_else(|| Status::invalid_argument("give a host name and a port"))?;
        let route: Route =
            text.parse().map_err(|expected| Status::invalid_argument(format!("route {text}: {expected}")))?;
        let url = route.url();

        let summary = Visit::new(api.clone(), Address::default()).await?.service(form.get("service")).await?;
        let service: Service = api.get(&summary.id).await?;
        let mut spec = ServiceSpec::clone(&service.spec);
        // To replace a route would drop its options, which may protect it.
        if spec.routes.iter().any(|other| other.location() == route.location()) {
            let reason = format!("service {} has the route {} already", summary.name, route.location());
            return Err(Status::already_exists(reason));
        }
        spec.routes.push(route);

        let request = UpdateServiceRequest {
            service_id: summary.id,
            service_version: Some(Version { index: service.meta.version }),
            spec: Some((&spec).into()),
            ..UpdateServiceRequest::default()
        };
        let warnings = api.control().update_service(request).await?.into_inner().warnings;
        Ok(with_warnings(format!("{url} leads to {}.", summary.name), &warnings))
    }
}

/// The route as `--route-add` takes it. `None` while a part is missing.
fn route_text(input: &Address) -> Option<String> {
    let site = input.get("site");
    let port = input.get("port");
    let certificate = CERTIFICATES.iter().find(|(choice, _)| *choice == input.get("certificate"));
    let tls = certificate.map_or("", |(_, option)| option);
    let allowed = String::from_iter(entries(input.get("allow")).map(|subnet| format!(",allow={subnet}")));

    (!site.is_empty() && !port.is_empty()).then(|| format!("{site}:{port}{tls}{allowed}"))
}
