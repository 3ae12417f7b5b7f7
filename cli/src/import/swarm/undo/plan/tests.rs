use serde_json::{Value, from_value, json};

use super::*;
use crate::import::swarm::docker_service::WayBack;
use crate::import::swarm::machines;

/// Both swarms have the nodes `a` and `b`, and the import has stopped `db`.
struct Swarms {
    survey: Survey,
    stock: Stock,
}

fn node(prefix: &str, name: &str, state: &str) -> Node {
    let status = json!({ "State": state, "Addr": name });
    let node =
        json!({ "ID": format!("{prefix}{name}"), "Description": { "Hostname": name }, "Status": status });
    from_value(node).unwrap()
}

fn template(volume: &str) -> Value {
    json!({ "ContainerSpec": { "Mounts": [{ "Type": "volume", "Source": volume, "Target": "/data" }] } })
}

fn service(name: &str, volume: &str) -> Service {
    from_value(json!({ "ID": name, "Spec": { "Name": name, "TaskTemplate": template(volume) } })).unwrap()
}

fn run(swarm: &mut Snapshot, name: &str, volume: &str, node: &str) {
    let status = json!({ "State": "running" });
    let task = json!({ "ServiceID": name, "NodeID": node, "DesiredState": "running", "Status": status, "Spec": template(volume) });
    swarm.services.push(service(name, volume));
    swarm.tasks.push(from_value(task).unwrap());
}

impl Swarms {
    fn new(volume: &str, way_back: &WayBack) -> Self {
        let swarm = |prefix| Snapshot {
            nodes: ["a", "b"].map(|name| node(prefix, name, "ready")).into(),
            ..Snapshot::default()
        };
        let mut docker = swarm("");
        let ours = swarm("new-");
        let machines = machines::pair(&docker, &ours, &[]).unwrap();

        let db = service("db", volume);
        let spec = docker_service::stopped_spec(&db, way_back).unwrap();
        docker.services.push(Service { spec, previous_spec: Some(db.spec), ..db });
        Self { survey: Survey { docker, ours, machines }, stock: Stock::default() }
    }

    /// `db` runs with the volume `data` on `a`.
    fn on_a() -> Self {
        let mut swarms = Self::new("data", &WayBack { node: "a".into(), ..WayBack::default() });
        run(&mut swarms.survey.ours, "db", "data", "new-a");
        swarms.put("a", "data");
        swarms.stock.current.insert("data".into(), "new-a".into());
        swarms
    }

    fn put(&mut self, node: &str, volume: &str) {
        self.stock.on_disks.push((self.survey.machines[node].clone(), volume.into()));
    }

    /// Returns a line for each copy and warning, or the error.
    fn plan(&self) -> String {
        let plan = match plan(&self.survey, &self.stock, &[&self.survey.docker.services[0]]) {
            Ok(plan) => plan,
            Err(error) => return error.to_string(),
        };
        let mut lines = plan.warnings;
        for (machine, copies) in plan.copies {
            lines.extend(
                copies.iter().map(|it| format!("{}: {} to {}", machine.name, it.name, it.docker_name)),
            );
        }
        lines.join("\n")
    }
}

#[test]
fn only_the_current_copy_goes_back_even_after_the_service_was_removed() {
    let mut swarms = Swarms::on_a();
    swarms.put("b", "data");
    swarms.put("a", "other");
    assert_eq!(swarms.plan(), "a: data to data");

    swarms.survey.ours.services.clear();
    assert_eq!(swarms.plan(), "a: data to data");
}

#[test]
fn each_slot_goes_back_on_its_machine() {
    let mut swarms = Swarms::new("{{.Service.Name}}-{{.Task.Slot}}", &WayBack::default());
    assert_eq!(
        swarms.plan(),
        "this swarm has no volume {{.Service.Name}}-{{.Task.Slot}}, so Docker's stays as it is"
    );

    swarms.put("a", "db-1");
    swarms.put("b", "db-12");
    swarms.put("b", "db-old");
    assert_eq!(swarms.plan(), "a: db-1 to db-1\nb: db-12 to db-12");

    swarms.survey.ours.nodes[1] = node("new-", "b", "down");
    assert!(swarms.plan().ends_with("may be on b, which is down"));
}

#[test]
fn an_unnamed_volume_gets_its_generated_name_back() {
    let way_back = WayBack { node: "a".into(), unnamed: [("/data".into(), "d1".into())].into() };
    let mut swarms = Swarms::new("", &way_back);
    run(&mut swarms.survey.ours, "db", "db-data-{{.Task.Slot}}", "new-a");
    swarms.put("a", "db-data-1");

    assert_eq!(swarms.plan(), "a: db-data-1 to d1");
}

#[test]
fn nothing_goes_back_if_docker_could_get_other_data_than_the_newest() {
    type Change = fn(&mut Swarms);
    let cases: [(Change, &str); 7] = [
        (|it| it.stock.on_disks.clear(), "volume data belongs on a, which lacks it"),
        (|it| _ = it.survey.machines.remove("a"), "the data of db belongs on a, which is not a ready node"),
        (|it| _ = it.stock.current.insert("data".into(), "new-b".into()), "\"swarmctl volume move data a\""),
        (|it| _ = it.stock.undecided.insert("data".into()), "volume data has several copies"),
        (
            |it| it.survey.ours.services[0] = service("db", "newer"),
            "db now mounts newer at /data, and not data",
        ),
        (|it| run(&mut it.survey.ours, "web", "data", "new-a"), "web writes to volume data in this swarm"),
        (|it| run(&mut it.survey.docker, "web", "data", "a"), "web writes to volume data in Docker"),
    ];

    for (change, error) in cases {
        let mut swarms = Swarms::on_a();
        change(&mut swarms);
        assert!(swarms.plan().contains(error), "{error}: {}", swarms.plan());
    }
}
