//! `service ls`: lists the services.

use std::collections::BTreeMap;

use anyhow::Result;
use clap::Args;
use docker_json::port;
use docker_json::service::update_state;
use go_template::text;
use proto::model::{Mode, Service, UpdateState, UpdateStatus};
use proto::wire::ListServiceStatusesRequest;
use proto::wire::list_service_statuses_response::ServiceStatus;
use serde_json::{Value, json};

use crate::client::consistency::ReadOptions;
use crate::client::engine_api::short_id;
use crate::client::resolve::Named as _;
use crate::client::{Answer as _, Client};
use crate::filter::Filters;
use crate::image_name::without_digest;
use crate::output::format::{Column, ListFormat};
use crate::output::warning::warn;

const FILTERS: [&str; 5] = ["id", "label", "mode", "name", "runtime"];
const MODES: [&str; 4] = ["replicated", "global", "replicated-job", "global-job"];
const COLUMNS: [Column; 6] = [
    ("ID", "ID"),
    ("NAME", "Name"),
    ("MODE", "Mode"),
    ("REPLICAS", "Replicas"),
    ("IMAGE", "Image"),
    ("PORTS", "Ports"),
];
/// Managers of 0.2 count the tasks of at most so many services in one call.
const STATUSES_PER_CALL: usize = 1000;

#[derive(Debug, Args)]
pub struct Ls {
    #[command(flatten)]
    filters: Filters,
    #[command(flatten)]
    format: ListFormat,
    /// Do not shorten ids in the table
    #[arg(long)]
    no_trunc: bool,
    #[command(flatten)]
    read_options: ReadOptions,
}

impl Ls {
    pub async fn run(self, client: &Client) -> Result<()> {
        self.print(client, async |client| Service::list(client, vec![], vec![]).await).await
    }

    /// Prints those services from `list` that match the filters.
    pub async fn print(
        self,
        client: &Client,
        list: impl AsyncFn(&Client) -> Result<Vec<Service>>,
    ) -> Result<()> {
        let client = &client.for_reads(self.read_options);
        let conditions = self.filters.conditions(&FILTERS)?;
        conditions.check_words("mode", &MODES)?;
        let mut services = list(client).await?;
        services.retain(|service| {
            conditions.has_text("id", service.id.as_str())
                && conditions.has_text("name", service.name())
                && conditions.has_labels("label", &service.spec.annotations.labels)
                && conditions.has_word("mode", service.spec.mode.name())
                && conditions.has_word("runtime", "container")
        });
        services.sort_by(|a, b| a.name().cmp(b.name()));
        let (statuses, none) = (statuses(client, &services).await?, ServiceStatus::default());
        let rows = services.iter().map(|service| {
            let row = row(service, statuses.get(service.id.as_str()).unwrap_or(&none));
            if self.format.is_table() { for_table(row, service, self.no_trunc) } else { row }
        });
        self.format.print(&COLUMNS, &Vec::from_iter(rows))?;
        if self.format.is_table() {
            services.iter().filter_map(|it| way_out(it.name(), it.update_status.as_deref()?)).for_each(warn);
        }
        Ok(())
    }
}

async fn statuses(client: &Client, services: &[Service]) -> Result<BTreeMap<String, ServiceStatus>> {
    let mut all = BTreeMap::new();
    for some in services.chunks(STATUSES_PER_CALL) {
        let request =
            ListServiceStatusesRequest { services: some.iter().map(|it| it.id.to_string()).collect() };
        let statuses = client.control().list_service_statuses(request).await.answer()?.statuses;
        all.extend(statuses.into_iter().map(|status| (status.service_id.clone(), status)));
    }
    Ok(all)
}

fn row(service: &Service, status: &ServiceStatus) -> Value {
    let update = service.update_status.as_deref();
    json!({
        "ID": service.id.as_str(),
        "Name": service.name(),
        // Docker's table has "replicated job".
        "Mode": service.spec.mode.name().replace('-', " "),
        "Replicas": replicas(service.spec.mode, status),
        "Image": without_digest(&service.spec.task.container.image),
        "Ports": port::list(service.endpoint.mesh_ports()).join(", "),
        "HostPorts": host_ports(service).join(", "),
        "MaxReplicasPerNode": service.spec.task.placement.max_replicas,
        "UpdateState": update.map_or("", |update| update_state(update.state)),
        "UpdateMessage": update.map_or("", |update| &update.message),
        "Schedule": service.spec.schedule.as_ref().map_or("", |schedule| &schedule.cron),
    })
}

/// The table says more in its columns than the fields of the same names, which scripts compare and parse.
fn for_table(mut row: Value, service: &Service, no_trunc: bool) -> Value {
    if !no_trunc {
        row["ID"] = short_id(service.id.as_str()).into();
    }
    if let max @ 1.. = service.spec.task.placement.max_replicas {
        row["Replicas"] = format!("{} (max {max} per node)", text(&row["Replicas"])).into();
    }
    if service.is_stopped() {
        row["Replicas"] = format!("{} (stopped)", text(&row["Replicas"])).into();
    }
    let mut ports = port::list(service.endpoint.mesh_ports());
    ports.extend(host_ports(service).into_iter().map(|port| format!("{port} (host)")));
    row["Ports"] = ports.join(", ").into();
    row
}

/// A port whose number the scheduler chooses for each task has only its target here.
fn host_ports(service: &Service) -> Vec<String> {
    let dynamic = service.endpoint.host_ports().filter(|config| config.published.is_none());
    let mut ports = port::list(service.endpoint.host_ports());
    ports.extend(dynamic.map(|config| format!("{}/{}", config.target, config.protocol.name())));
    ports
}

fn replicas(mode: Mode, status: &ServiceStatus) -> String {
    let ServiceStatus { running_tasks: running, desired_tasks: desired, completed_tasks: completed, .. } =
        *status;
    let total = match mode {
        Mode::Replicated { .. } | Mode::Global => return format!("{running}/{desired}"),
        Mode::ReplicatedJob { completions, .. } => completions,
        Mode::GlobalJob => completed + desired,
    };
    format!("{running}/{desired} ({completed}/{total} completed)")
}

/// Says what to do if an update or a rollback is paused.
fn way_out(name: &str, update: &UpdateStatus) -> Option<String> {
    let (reason, resume) = (&update.message, format!("\"swarmctl service update {name}\""));
    match update.state {
        UpdateState::Paused => Some(format!(
            "the update of service {name} is paused ({reason}): go back with \"swarmctl service rollback {name}\", or \
             continue with {resume}"
        )),
        UpdateState::RollbackPaused => {
            Some(format!("the rollback of service {name} is paused ({reason}): continue with {resume}"))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proto::model::{PortConfig, PublishMode};
    use proto::wire;

    use super::*;

    #[test]
    fn only_the_table_has_short_ids_limits_and_ports_of_nodes_in_its_columns() {
        let task = wire::TaskSpec {
            runtime: Some(wire::task_spec::Runtime::Container(Default::default())),
            placement: Some(wire::Placement { max_replicas: 1, ..Default::default() }),
            ..Default::default()
        };
        let mode = Some(Mode::Replicated { replicas: 2 }.into());
        let spec = Some(wire::ServiceSpec { task: Some(task), mode, ..Default::default() });
        let id = "abcdefghijkl0123456789xyz";
        let mut service =
            Service::try_from(wire::Service { id: id.into(), spec, ..Default::default() }).unwrap();
        let port = |mode, published| PortConfig { mode, published, target: 80, ..PortConfig::default() };
        service.endpoint.ports = vec![
            port(PublishMode::Ingress, Some(81)),
            port(PublishMode::Host, Some(82)),
            port(PublishMode::Host, None),
        ];

        let fields = row(&service, &ServiceStatus::default());
        let shown = |row: &Value| ["ID", "Replicas", "Ports"].map(|name| text(&row[name]));
        assert_eq!(shown(&fields), [id, "0/0", "*:81->80/tcp"]);
        assert_eq!(
            shown(&for_table(fields, &service, false)),
            [&id[..12], "0/0 (max 1 per node)", "*:81->80/tcp, *:82->80/tcp (host), 80/tcp (host)"]
        );
    }

    #[test]
    fn jobs_show_their_completions() {
        let status =
            ServiceStatus { running_tasks: 1, desired_tasks: 2, completed_tasks: 3, ..Default::default() };
        for (mode, expected) in [
            (Mode::Global, "1/2"),
            (Mode::ReplicatedJob { max_concurrent: 2, completions: 9 }, "1/2 (3/9 completed)"),
            (Mode::GlobalJob, "1/2 (3/5 completed)"),
        ] {
            assert_eq!(replicas(mode, &status), expected);
        }
    }

    #[test]
    fn only_a_pause_needs_a_way_out() {
        let text =
            |state| way_out("web", &UpdateStatus { state, message: "m".into(), ..UpdateStatus::default() });
        assert!(text(UpdateState::Paused).unwrap().contains("swarmctl service rollback web"));
        assert!(text(UpdateState::RollbackPaused).unwrap().contains("swarmctl service update web"));
        assert_eq!(text(UpdateState::RollbackCompleted), None);
    }
}
