//! `network trace`: follows a packet through the networks and prints what is wrong on its way.

use anyhow::Result;
use clap::Args;
use proto::RefusalCause;
use proto::local::GetStatusRequest;
use proto::network::trace_step::{Seen, State};
use proto::network::{TraceRequest, TraceResponse, TraceStep};
use serde_json::{Value, json};

use crate::client::{Answer as _, Client};
use crate::output::format::TextFormat;
use crate::output::warning::Lines;

#[derive(Debug, Args)]
pub struct Trace {
    #[command(flatten)]
    format: TextFormat,
    /// Task that sends, or a service, whose first running task is used
    #[arg(value_name = "TASK|SERVICE")]
    source: String,
    /// Task, service, name or address of the destination; with a port, a TCP connection is tested as well
    #[arg(value_name = "TASK|SERVICE|NAME|ADDRESS[:PORT]")]
    destination: String,
}

impl Trace {
    pub async fn run(self, client: &Client) -> Result<()> {
        let request = TraceRequest { source: self.source, destination: self.destination };
        // A daemon of an earlier release, or one on another machine, has no status of its own.
        let own = client.node().get_status(GetStatusRequest {}).await.answer();
        let traced = match own {
            Ok(own) if !own.has_manager => client.node().trace(request).await,
            _ => match client.diagnosis().trace(request.clone()).await {
                Err(refusal)
                    if own.is_ok() && RefusalCause::of(&refusal) == Some(RefusalCause::NotAManager) =>
                {
                    client.node().trace(request).await
                }
                traced => traced,
            },
        };

        let traced = traced.answer()?;
        self.format.print(&lines(&traced), &object(&traced))?;
        match first_fault(&traced) {
            Some(step) => Err(error_message(step).into()),
            None => Ok(()),
        }
    }
}

fn first_fault(traced: &TraceResponse) -> Option<&TraceStep> {
    traced.steps.iter().find(|step| step.state() == State::Wrong)
}

fn error_message(step: &TraceStep) -> Lines {
    let TraceStep { name, fault, remedy, .. } = step;
    let remedy = (!remedy.is_empty()).then(|| format!("What to do: {remedy}"));
    Lines([format!("{name}: {fault}")].into_iter().chain(remedy).collect())
}

/// Formats each step as one line per node. The fault of the first wrong step is left to `error_message`.
fn lines(traced: &TraceResponse) -> Vec<String> {
    let nodes = traced.steps.iter().flat_map(|step| &step.seen).map(|seen| seen.node.chars().count());
    let node_width = nodes.max().unwrap_or_default();
    let name_width = traced.steps.iter().map(|step| step.name.chars().count()).max().unwrap_or_default();
    let mut lines = vec![format!("{} → {}", traced.source, traced.destination), String::new()];
    for step in &traced.steps {
        let state = match step.state() {
            State::Ok => "ok",
            State::Wrong => "WRONG",
            State::Unknown => "?",
        };
        for (i, Seen { node, text }) in step.seen.iter().enumerate() {
            let (name, state) = if i == 0 { (step.name.as_str(), state) } else { ("", "") };
            lines.push(format!("{name:name_width$}  {state:5}  {node:node_width$}  {text}"));
        }
    }
    lines.push(String::new());
    if first_fault(traced).is_none() {
        let is_complete = traced.steps.iter().all(|step| step.state() == State::Ok);
        let incomplete = "No fault was found, but the steps with ? could not be checked.";
        lines.push(if is_complete { "All is well." } else { incomplete }.to_owned());
    }
    lines
}

fn object(traced: &TraceResponse) -> Value {
    let state = |step: &TraceStep| match step.state() {
        State::Ok => "ok",
        State::Wrong => "wrong",
        State::Unknown => "unknown",
    };
    let seen = |seen: &Seen| json!({ "Node": seen.node, "Text": seen.text });
    let steps = traced.steps.iter().map(|step| {
        json!({
            "Name": step.name,
            "State": state(step),
            "Seen": step.seen.iter().map(seen).collect::<Vec<_>>(),
            "Fault": step.fault,
            "Remedy": step.remedy,
        })
    });
    json!({
        "Source": traced.source,
        "Destination": traced.destination,
        "Steps": steps.collect::<Vec<_>>(),
        "Wrong": first_fault(traced).map(|step| step.name.as_str()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(name: &str, state: State, seen: &[(&str, &str)], fault: &str) -> TraceStep {
        let seen = seen.iter().map(|(node, text)| Seen { node: (*node).into(), text: (*text).into() });
        TraceStep {
            name: name.into(),
            state: state.into(),
            seen: seen.collect(),
            fault: fault.into(),
            remedy: if fault.is_empty() { String::new() } else { "Mend it".into() },
        }
    }

    #[test]
    fn steps_are_aligned_and_the_first_fault_is_reported() {
        let steps = vec![
            step("source", State::Ok, &[("", "a.1 on h1")], ""),
            step("neighbour", State::Wrong, &[("h1", "x"), ("host2", "y")], "The entry is missing"),
            step("probe", State::Unknown, &[("", "nothing was sent")], ""),
            step("port", State::Wrong, &[("", "z")], "later"),
        ];
        let traced = TraceResponse { source: "a.1 on h1".into(), destination: "web".into(), steps };
        let expected = [
            "a.1 on h1 → web",
            "",
            "source     ok            a.1 on h1",
            "neighbour  WRONG  h1     x",
            "                  host2  y",
            "probe      ?             nothing was sent",
            "port       WRONG         z",
            "",
        ];
        assert_eq!(lines(&traced), expected);
        assert_eq!(
            error_message(first_fault(&traced).unwrap()).to_string(),
            "neighbour: The entry is missing\nWhat to do: Mend it"
        );
        assert_eq!(object(&traced)["Wrong"], "neighbour");
    }

    #[test]
    fn a_trace_with_unknown_steps_is_not_called_well() {
        let last = |state| {
            let steps = vec![step("probe", state, &[("", "84 bytes")], "")];
            lines(&TraceResponse { steps, ..TraceResponse::default() }).pop().unwrap()
        };
        assert_eq!(last(State::Ok), "All is well.");
        assert!(last(State::Unknown).starts_with("No fault was found, but"));
    }
}
