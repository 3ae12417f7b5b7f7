//! Lists how the messages that have arrived differ from those that were sent.

use std::collections::BTreeSet;

use super::generate::Exchange;
use super::message::{Field, Message};
use super::parties::Arrival;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Request,
    Response,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Finding {
    /// The request has not reached the task, and the client has got this status.
    Refused(String),
    NoResponse,
    Start {
        side: Side,
        sent: String,
        arrived: String,
    },
    /// The name is in lower case. An empty list stands for a missing field.
    Values {
        side: Side,
        name: String,
        sent: Vec<String>,
        arrived: Vec<String>,
    },
    Spelling(Side),
    Order(Side),
    Body(Side),
    Trailers {
        side: Side,
        arrived: Vec<Field>,
    },
    Hints,
}

pub fn compare(sent: &Exchange, arrived: &Arrival) -> Vec<Finding> {
    let Some(response) = &arrived.response else { return vec![Finding::NoResponse] };
    let Some(request) = &arrived.request else { return vec![Finding::Refused(response.start.clone())] };

    let mut findings = of_message(Side::Request, &sent.request, request);
    findings.extend(of_message(Side::Response, &sent.response, response));
    findings.extend((response.has_hints != sent.response.has_hints).then_some(Finding::Hints));
    findings
}

fn of_message(side: Side, sent: &Message, arrived: &Message) -> Vec<Finding> {
    let mut findings = Vec::new();
    if sent.start != arrived.start {
        findings.push(Finding::Start { side, sent: sent.start.clone(), arrived: arrived.start.clone() });
    }

    let all = sent.fields.iter().chain(&arrived.fields);
    let names = BTreeSet::from_iter(all.map(|(name, _)| name.to_ascii_lowercase()));
    let (kept, changed): (Vec<_>, Vec<_>) =
        names.into_iter().partition(|name| sent.values(name) == arrived.values(name));
    for name in changed {
        findings.push(Finding::Values {
            side,
            sent: sent.values(&name),
            arrived: arrived.values(&name),
            name,
        });
    }

    let [sent_names, arrived_names] = [sent, arrived].map(|message| {
        let names = message.fields.iter().map(|(name, _)| name.clone());
        Vec::from_iter(names.filter(|name| kept.contains(&name.to_ascii_lowercase())))
    });
    if sent_names.iter().any(|name| !arrived_names.contains(name)) {
        findings.push(Finding::Spelling(side));
    }
    if !sent_names.join(" ").eq_ignore_ascii_case(&arrived_names.join(" ")) {
        findings.push(Finding::Order(side));
    }

    findings.extend((sent.body != arrived.body).then_some(Finding::Body(side)));
    if in_lower_case(&sent.trailers) != in_lower_case(&arrived.trailers) {
        findings.push(Finding::Trailers { side, arrived: arrived.trailers.clone() });
    }
    findings
}

fn in_lower_case(fields: &[Field]) -> Vec<Field> {
    fields.iter().map(|(name, value)| (name.to_ascii_lowercase(), value.clone())).collect()
}
