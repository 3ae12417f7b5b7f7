//! Follows the renewal and revocation of certificates, with a line for each step.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use proto::route::renewal_progress::State;
use proto::route::{HostSelection, RenewalProgress};

use super::interrupt::unless_interrupted;
use super::rollout::{MAX_OUTAGE, is_outage};
use crate::client::{Client, explain, resolve};
use crate::output::warning::note;

const POLL_PERIOD: Duration = Duration::from_millis(250);
const HOSTS_PER_POLL: usize = 100;

/// Waits for all host names, even if some fail. `result` is the word for a success.
pub async fn until_ended(client: &Client, begun: Vec<RenewalProgress>, result: &str) -> Result<()> {
    let continues = "the managers continue: see \"swarmctl route ls\"".into();
    unless_interrupted(Box::pin(follow(client, begun, result)), continues).await
}

async fn follow(client: &Client, mut reports: Vec<RenewalProgress>, result: &str) -> Result<()> {
    let mut running_steps = BTreeMap::<String, String>::new();
    let mut failures = Vec::new();
    loop {
        for report in reports {
            let RenewalProgress { host, message, .. } = &report;
            let shown = running_steps.remove(host);
            match report.state() {
                State::Done => note(format_args!("{host}: {result}; {message}")),
                State::Failed => failures.push(format!("{host}: {message}")),
                State::Running => {
                    if shown.as_ref() != Some(message) {
                        note(format_args!("{host}: {message}"));
                    }
                    running_steps.insert(host.clone(), message.clone());
                }
            }
        }

        if running_steps.is_empty() {
            return resolve::fail_with(&failures);
        }
        reports = poll(client, running_steps.keys().take(HOSTS_PER_POLL).cloned().collect()).await?;
    }
}

async fn poll(client: &Client, hosts: Vec<String>) -> Result<Vec<RenewalProgress>> {
    let request = HostSelection { hosts, all: false };
    let since = Instant::now();
    loop {
        tokio::time::sleep(POLL_PERIOD).await;
        match client.certificates().get_renewals(request.clone()).await {
            Ok(answer) => return Ok(answer.into_inner().hosts),
            Err(status) if is_outage(&status) && since.elapsed() < MAX_OUTAGE => {}
            Err(status) => return Err(explain(status)),
        }
    }
}
