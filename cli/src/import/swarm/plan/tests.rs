use std::collections::BTreeMap;

use proto::model::{STACK_LABEL, Slot, SlotMount};
use serde_json::{Value, from_value, json};

use super::*;
use crate::import::swarm::disks::{Container, Disk};
use crate::import::swarm::docker_service::WayBack;
use crate::import::swarm::machines;

/// Docker has the nodes `a`, `b` and `c`, and this swarm the first two.
struct Swarms {
    docker: Snapshot,
    ours: Snapshot,
    disks: Disks,
}

impl Swarms {
    fn new() -> Self {
        let node = |prefix: &str, name: &str| {
            let node = json!({
                "ID": format!("{prefix}{name}"),
                "Spec": { "Availability": "active" },
                "Description": { "Hostname": name },
                "Status": { "State": "ready", "Addr": name },
            });
            from_value::<Node>(node).unwrap()
        };
        let of_nodes = ["a", "b"].map(|name| (name.into(), Ok(Disk::default()))).into();

        Self {
            docker: Snapshot {
                nodes: ["a", "b", "c"].map(|name| node("", name)).into(),
                ..Snapshot::default()
            },
            ours: Snapshot { nodes: ["a", "b"].map(|name| node("new-", name)).into(), ..Snapshot::default() },
            disks: Disks { of_nodes, ..Disks::default() },
        }
    }

    /// Adds a service with one running task for each letter of `nodes`. A `-` skips a slot.
    fn with(mut self, name: &str, mount: Value, nodes: &str) -> Self {
        let template = json!({
            "ContainerSpec": { "Image": "app", "Mounts": [mount] },
            "Placement": { "Constraints": ["node.id != b"] },
        });
        let mode = json!({ "Replicated": { "Replicas": nodes.replace('-', "").len() } });
        let spec = json!({ "Name": name, "Mode": mode, "TaskTemplate": template });
        self.docker.services.push(from_value(json!({ "ID": name, "Spec": spec })).unwrap());

        for (slot, node) in (1..).zip(nodes.chars()).filter(|(_, node)| *node != '-') {
            let id = format!("{name}.{slot}");
            let task = json!({
                "ServiceID": name, "Slot": slot, "NodeID": node, "Spec": template, "DesiredState": "running",
                "Status": { "State": "running", "ContainerStatus": { "ContainerID": id } },
            });
            self.docker.tasks.push(from_value(task).unwrap());

            if let Some(Ok(disk)) = self.disks.of_nodes.get_mut(&node.to_string()) {
                disk.containers
                    .insert(id, Container { image: "sha256:1".into(), generated: BTreeMap::new() });
            }
        }
        self
    }

    /// Gives each container an unnamed volume at `/data`, as its image would. The volume has the container's
    /// id.
    fn with_image_volume(mut self) -> Self {
        for (id, container) in
            self.disks.of_nodes.values_mut().flatten().flat_map(|disk| &mut disk.containers)
        {
            container.generated.insert("/data".into(), id.clone());
        }
        self
    }

    fn disk(&mut self, node: &str) -> &mut Disk {
        self.disks.of_nodes.get_mut(node).unwrap().as_mut().unwrap()
    }

    fn plan(&self) -> Vec<Step> {
        plan(&self.docker, &self.ours, &machines::pair(&self.docker, &self.ours, &[]).unwrap(), &self.disks)
    }

    fn only(&self) -> Planned {
        self.plan().remove(0).remove(0)
    }
}

fn volume(name: &str) -> Value {
    json!({ "Type": "volume", "Source": name, "Target": "/srv" })
}

fn bind(path: &str) -> Value {
    json!({ "Type": "bind", "Source": path, "Target": "/srv" })
}

fn places(planned: &Planned) -> Vec<String> {
    let places = planned.data.transfers().map(|it| format!("{}@{}", it.name, it.machine.name));
    BTreeSet::from_iter(places).into_iter().collect()
}

#[track_caller]
fn assert_refused(planned: &Planned, reason: &str) {
    assert!(planned.obstacles.iter().any(|it| it.contains(reason)), "{:?}", planned.obstacles);
}

#[test]
fn services_that_share_a_volume_move_together_and_stay_with_it() {
    let swarms = Swarms::new().with("backup", volume("data"), "a").with("cache", volume("tmp"), "ab");
    let steps = swarms.with("db", volume("data"), "a").plan();

    let [cache, both] = &steps[..] else { panic!("expected two steps") };
    assert_eq!(places(&cache[0]), ["tmp@a", "tmp@b"]);
    assert!(cache[0].placed.is_empty());
    assert!(both.len() == 2 && both.iter().all(|planned| planned.placed == ["data"]));
    assert_eq!(both[0].spec.constraints()[0], "node.id!=new-b");
}

#[test]
fn each_replica_has_its_own_volume_even_one_that_is_scaled_away() {
    let mut swarms = Swarms::new().with("db", volume("db-{{ .Task.Slot }}"), "ba");
    swarms.disk("a").volumes = ["db-1", "db-2", "db-3", "db-old"].map(String::from).into();

    assert_eq!(places(&swarms.only()), ["db-1@b", "db-2@a", "db-3@a"]);
}

#[test]
fn data_that_would_be_left_behind_are_an_obstacle() {
    for (mount, nodes, obstacle) in [
        (volume("data"), "c", "is on c, which has not joined"),
        (volume("data"), "", "may be on c, which has not joined"),
        (volume("{{.Node.ID}}"), "a", "would be another one"),
        (volume("db-{{.Task.Slot}}"), "a-b", "scale it to 3 in Docker first"),
        (bind("/srv/data"), "c", "/srv/data is on c, which has not joined"),
    ] {
        assert_refused(&Swarms::new().with("db", mount, nodes).only(), obstacle);
    }
}

#[test]
fn the_volume_of_a_service_without_tasks_is_found_on_the_nodes() {
    let mut swarms = Swarms::new().with("db", volume("data"), "");
    swarms.disk("b").volumes.insert("data".into());

    let planned = swarms.only();
    assert_eq!(places(&planned), ["data@b"]);
    assert_eq!(planned.placed, ["data"]);
    assert_eq!(planned.data.way_back(&planned.spec).node, "b");
}

#[test]
fn the_volume_of_an_image_is_protected_and_copied_to_its_slot() {
    let mut swarms = Swarms::new().with("db", volume("pg"), "-b").with_image_volume();
    swarms.docker.services[0].spec.task.container.labels.insert(STACK_LABEL.into(), "shop".into());

    let planned = swarms.only();
    let copy = SlotMount { service: "db".into(), slot: Slot(1), path: "/data".into() }.volume_name();
    assert_eq!(places(&planned), [format!("{copy}@b"), "pg@b".into()]);
    assert!(planned.data.endangered.values().any(|it| it.volumes.contains("db.2")));
    assert_eq!(planned.spec.mounts().len(), 1);

    let unnamed = BTreeMap::from([("/data".into(), "db.2".into())]);
    assert_eq!(planned.data.way_back(&planned.spec), WayBack { node: "b".into(), unnamed });
}

#[test]
fn a_service_without_a_stack_mounts_the_copies_by_name() {
    let planned = Swarms::new().with("db", bind("/dev/null"), "ab").with_image_volume().only();

    assert_eq!(places(&planned), ["db-data-1@a", "db-data-2@b"]);
    assert_eq!(planned.spec.mounts()[1].source, "db-data-{{.Task.Slot}}");
    assert_eq!(planned.data.way_back(&planned.spec), WayBack::default());
}

#[test]
fn a_task_stops_only_if_its_unnamed_volumes_are_safe() {
    let mut unseen = Swarms::new().with("web", bind("/dev/null"), "c");
    assert_refused(&unseen.only(), "may delete unnamed volumes on c");
    unseen.disks.image_volumes.insert("app".into(), vec!["/data".into()]);
    assert_refused(&unseen.only(), "may delete unnamed volumes on c");
    unseen.disks.image_volumes.insert("app".into(), vec!["/srv".into()]);
    assert!(unseen.only().obstacles.is_empty());

    let mut paused = Swarms::new().with("db", volume("pg"), "a").with_image_volume();
    paused.docker.nodes[0].spec.availability = "pause".into();
    assert_refused(&paused.only(), "make that node active");
}

#[test]
fn only_a_writable_path_on_a_local_disk_keeps_the_node() {
    let mut read_only = bind("/srv/data");
    read_only["ReadOnly"] = true.into();
    let mut bound = volume("data");
    bound["VolumeOptions"]["DriverConfig"]["Options"] = json!({ "o": "bind", "device": "/srv/data" });

    for (mount, keeps_node) in [
        (bind("/srv/data"), true),
        (bound, true),
        (read_only, false),
        (bind("/mnt/nfs"), false),
        (bind("/var/run/docker.sock"), false),
    ] {
        let mut swarms = Swarms::new().with("db", mount.clone(), "b");
        swarms.disk("b").dataless_paths.insert("/mnt/nfs".into());

        let expected =
            Vec::from_iter(keeps_node.then_some("task 1 stays on b, since it writes to /srv/data"));
        assert_eq!(swarms.only().data.describe(), expected, "{mount}");
    }
}
