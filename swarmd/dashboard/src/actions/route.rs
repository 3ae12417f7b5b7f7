//! Switches the maintenance of a route, shifts its requests among services, and renews its certificate.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::model::{Route, Tls};
use proto::route::HostSelection;
use proto::route::renewal_progress::State;
use proto::wire::{SetRouteMaintenanceRequest, SetRouteWeightsRequest};
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::{Dialog, Field, Form, entries, with_warnings, words};
use crate::address::Address;
use crate::api::{Api, Result};

/// The dialog waits this long for a new certificate. The renewal continues without it.
const RENEWAL_WAIT: Duration = Duration::from_secs(30);
const POLL_PERIOD: Duration = Duration::from_millis(200);

pub struct Subject {
    /// The host name and the path.
    pub location: String,
    /// The routes at this location, by the names of their services.
    pub routes: BTreeMap<String, Route>,
}

#[derive(Clone, Copy)]
pub enum Action {
    BeginMaintenance,
    EndMaintenance,
    SetWeights,
    Renew,
}

impl super::Action for Action {
    type Object = Subject;
    const ALL: &[(Self, &str, &str)] = &[
        (Self::BeginMaintenance, "maintenance-on", "Begin maintenance"),
        (Self::EndMaintenance, "maintenance-off", "End maintenance"),
        (Self::SetWeights, "weights", "Set weights"),
        (Self::Renew, "renew", "Renew certificate"),
    ];

    fn target(subject: &Subject) -> [&str; 2] {
        ["routes", &subject.location]
    }

    fn dialog(self, subject: &Subject, input: &Address) -> Option<Dialog> {
        let location = &subject.location;
        let any = |test: fn(&Route) -> bool| subject.routes.values().any(test);

        match self {
            Self::BeginMaintenance => {
                any(|route| route.maintenance.is_none() && route.tls != Tls::Passthrough)
                    .then(|| maintenance_dialog(location, input))
            }
            Self::EndMaintenance => any(|route| route.maintenance.is_some()).then(|| Dialog {
                question: format!("End the maintenance of {location}?"),
                effect: "Its requests reach the tasks again.".into(),
                command: words(&["route", "maintenance", "off", location]),
                ..Dialog::default()
            }),
            Self::SetWeights => (subject.routes.len() > 1).then(|| weights_dialog(subject, input)),
            Self::Renew => {
                any(|route| matches!(route.tls, Tls::Acme | Tls::AcmeDns | Tls::Internal)).then(|| Dialog {
                    question: format!("Renew the certificate of {}?", host(location)),
                    effect: "It gets a new key. The present certificate is served until the new one arrives."
                        .into(),
                    command: words(&["route", "renew", host(location)]),
                    ..Dialog::default()
                })
            }
        }
    }
}

fn maintenance_dialog(location: &str, input: &Address) -> Dialog {
    let page = input.get("config");
    let mut command = vec!["route", "maintenance", "on"];
    command.extend(entries(input.get("allow")).flat_map(|subnet| ["--allow", subnet]));
    command.extend(["--page", page].into_iter().filter(|_| !page.is_empty()));
    command.push(location);

    Dialog {
        question: format!("Begin the maintenance of {location}?"),
        effect: "Its visitors get a maintenance page. Other routes of this host name stay open.".into(),
        fields: vec![
            Field::text("allow", "Clients that still reach the tasks", input.get("allow"))
                .optional()
                .hint("Addresses or subnets, with commas."),
            Field::text("config", "Config with the page", page)
                .optional()
                .hint("Empty means a built-in page."),
        ],
        command: words(&command),
        is_destructive: true,
        ..Dialog::default()
    }
}

fn weights_dialog(Subject { location, routes }: &Subject, input: &Address) -> Dialog {
    let current = routes.iter().map(|(service, route)| format!("{service}={}", route.effective_weight()));
    let weights = match input.get("value") {
        "" => Vec::from_iter(current).join(" "),
        typed => typed.into(),
    };

    Dialog {
        question: format!("Shift the requests of {location}"),
        effect: "Each service gets its share of the sum of the weights. No task restarts.".into(),
        command: words(&Vec::from_iter(["route", "weight", location].into_iter().chain(entries(&weights)))),
        fields: vec![Field::text("value", "Weights", &weights).hint("From 0 to 1000 for each service.")],
        ..Dialog::default()
    }
}

impl Action {
    pub(super) async fn perform(self, api: &Api, location: &str, form: &Form) -> Result<String> {
        let off = SetRouteMaintenanceRequest { route: location.into(), ..Default::default() };
        match self {
            Self::BeginMaintenance => {
                let allowed = entries(form.get("allow")).map(String::from).collect();
                let on = SetRouteMaintenanceRequest {
                    is_on: true,
                    page: form.get("config").into(),
                    allowed,
                    ..off
                };
                api.control()
                    .set_route_maintenance(on)
                    .await
                    .map(|_| format!("{location} is in maintenance."))
            }
            Self::EndMaintenance => api
                .control()
                .set_route_maintenance(off)
                .await
                .map(|_| format!("{location} is out of maintenance.")),
            Self::SetWeights => set_weights(api, location, form.get("value")).await,
            Self::Renew => renew(api, host(location)).await,
        }
    }
}

async fn set_weights(api: &Api, location: &str, typed: &str) -> Result<String> {
    let mut weights = BTreeMap::new();
    for entry in entries(typed) {
        let invalid = |reason| Status::invalid_argument(format!("{entry:?}: {reason}"));
        let parsed =
            entry.split_once('=').and_then(|(service, weight)| Some((service, weight.parse().ok()?)));
        let (service, weight) =
            parsed.ok_or_else(|| invalid("expected a service and a number, as in green=10"))?;

        if weights.insert(service.to_owned(), weight).is_some() {
            return Err(invalid("give each service one weight"));
        }
    }

    let request = SetRouteWeightsRequest { route: location.into(), weights };
    let shares = api.control().set_route_weights(request).await?.into_inner().shares;
    let shares =
        shares.iter().map(|it| format!("{}% to {}", (it.fraction * 1000.0).round() / 10.0, it.service_name));
    Ok(format!("The requests go {}.", Vec::from_iter(shares).join(", ")))
}

async fn renew(api: &Api, host: &str) -> Result<String> {
    let selection = HostSelection { hosts: vec![host.into()], all: false };
    let warnings = api.certificates().renew(selection.clone()).await?.into_inner().warnings;
    let deadline = Instant::now() + RENEWAL_WAIT;

    let result = loop {
        let renewals = api.certificates().get_renewals(selection.clone()).await?.into_inner();
        let progress = renewals.hosts.into_iter().next().unwrap_or_default();
        match progress.state() {
            State::Done => break format!("The certificate of {host} is renewed."),
            State::Failed => return Err(Status::failed_precondition(progress.message)),
            State::Running if Instant::now() < deadline => sleep(POLL_PERIOD).await,
            State::Running => break format!("The renewal of {host} continues: {}.", progress.message),
        }
    };
    Ok(with_warnings(result, &warnings))
}

fn host(location: &str) -> &str {
    location.split_once('/').map_or(location, |(host, _)| host)
}
