//! Deploys, rollbacks and removals keep services with their data.

use std::sync::Arc;

use proto::volume::Holding;

use super::*;

impl World {
    /// Returns the warnings, or the refusal.
    fn judge(&self, spec: &StackSpec, premises: &Premises) -> Result<Vec<String>, String> {
        let outcome = stacks::deploy(&mut self.stack_trial(), "shop", spec, &[], PRUNE, premises);
        outcome.map(|outcome| outcome.warnings).map_err(|error| error.to_string())
    }

    /// The simulated nodes report nothing about volumes.
    async fn fill(&self, name: &str) {
        let mut volume = Volume::clone(self.store.view().volumes().get(&name.into()).unwrap());
        volume.find_on(&capable_node("n1"));
        self.write(|tx| tx.update(volume.clone())).await;
    }

    async fn deploy_with(&self, spec: &StackSpec, data: &[DataSpec], options: Options, premises: &Premises) {
        self.write(|tx| drop(stacks::deploy(tx, "shop", spec, data, options, premises).unwrap())).await;
        self.roll_out_for(50).await;
    }
}

/// The service `db` with this volume at `/data`.
fn database(volume: &str) -> StackSpec {
    let mut spec = with_volumes(&format!("db={volume}"));
    Arc::make_mut(&mut spec.services[0].spec.task).container.mounts[0].target = "/data".into();
    spec
}

fn leaving(volume: &str) -> Premises {
    Premises { left_data: vec![volume.into()], ..Premises::default() }
}

#[tokio::test(start_paused = true)]
async fn a_deploy_and_a_rollback_leave_data_only_by_name() {
    let world = World::for_stacks().await;
    world.deploy_spec(&database("old")).await;
    world.fill("old").await;

    for premises in [Premises::default(), leaving("other")] {
        let refusal = world.judge(&database("new"), &premises).unwrap_err();
        assert!(
            refusal.contains("\"name: old\" at /data") && refusal.contains("--leave-data old"),
            "{refusal}"
        );
    }
    world.deploy_with(&database("new"), &[], PRUNE, &leaving("old")).await;
    world.fill("new").await;

    let roll_back = |premises| stacks::roll_back(&mut world.stack_trial(), "shop", 1, &premises).map(drop);
    let refusal = roll_back(Premises::default()).unwrap_err().to_string();
    assert!(refusal.contains("the older data in volume old"), "{refusal}");
    assert!(refusal.ends_with("\"swarmctl stack rollback shop 1 --leave-data new\""), "{refusal}");
    roll_back(leaving("new")).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_failed_atomic_deploy_returns_to_the_data_that_it_has_left() {
    let world = World::for_stacks().await;
    world.deploy_spec(&database("old")).await;
    world.fill("old").await;
    let mut broken = database("new");
    set_image(&mut broken.services[0].spec, "broken");

    let premises = leaving("old");
    world.write(|tx| drop(stacks::deploy(tx, "shop", &broken, &[], ATOMIC, &premises).unwrap())).await;
    world.roll_out_for(1).await;
    world.fill("new").await;
    world.roll_out_for(100).await;

    assert_eq!(world.service("db").spec.task.container.mounts[0].source, "old");
    assert_eq!(world.history().last(), Some(&(3, RolloutState::Deployed)));
}

#[tokio::test(start_paused = true)]
async fn a_service_reads_a_host_folder_on_the_node_that_has_its_files() {
    for (filled, one_node) in [("n1", None), ("n2", None), ("n3", None), ("n2", Some(false))] {
        let world = World::for_stacks().await;
        world.put(capable_node("n2")).await;
        world.put(capable_node("n3")).await;

        let mut premises = Premises::default();
        for node in ["n1", "n2", "n3"] {
            let holding = Holding { exists: true, is_empty: node != filled, ..Holding::default() };
            premises.survey.reports.entry(node.into()).or_default().paths.insert("/media".into(), holding);
        }
        let mut spec = StackSpec { one_node, ..stack("player=1") };
        let media =
            Mount { source: "/media".into(), target: "/media".into(), read_only: true, ..Mount::default() };
        Arc::make_mut(&mut spec.services[0].spec.task).container.mounts.push(media);

        world.deploy_with(&spec, &[], PRUNE, &premises).await;

        assert_eq!(world.running_on(world.service("player").id.as_str()), [filled, filled]);
    }
}

#[tokio::test(start_paused = true)]
async fn services_that_share_the_volume_of_a_local_plugin_form_a_group() {
    let world = World::for_stacks().await;
    let add_plugin = |node: &mut Node| {
        node.description.as_mut().unwrap().engine.labels.insert(LOCAL_PLUGINS_LABEL.into(), "persist".into());
    };
    world.change_node("n1", add_plugin).await;

    for (plugin, is_local) in [("persist", true), ("cloud", false)] {
        let mut spec = with_volumes("db=data backup=data");
        for service in &mut spec.services {
            let driver = Some(Driver { name: plugin.into(), ..Driver::default() });
            let mount = &mut Arc::make_mut(&mut service.spec.task).container.mounts[0];
            mount.volume = Some(VolumeOptions { driver, ..VolumeOptions::default() });
            service.spec.volume_group.clear();
        }

        let Outcome { volumes, decisions, .. } = world.try_deploy(&spec);
        assert_eq!(volumes[0].remark.contains("the task stays there"), is_local, "{volumes:?}");
        assert_eq!(decisions.concat().contains("on the one node that has data"), is_local, "{decisions:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_warns_of_an_older_secret_and_can_keep_the_present_one() {
    let world = World::for_stacks().await;
    for password in ["old", "new"] {
        let secret = DataSpec {
            kind: DataKind::Secret,
            annotations: Annotations {
                name: "password".into(),
                labels: [(STACK_LABEL.into(), "shop".into())].into(),
            },
            data: Arc::new(Sensitive::new(password.as_bytes().to_vec())),
            is_template: false,
        };
        world.deploy_with(&stack(&format!("db={password}")), &[secret], PRUNE, &Premises::default()).await;
    }

    for (keeps_secrets, expected) in [(false, "old"), (true, "new")] {
        let mut tx = world.stack_trial();
        let premises = Premises { keeps_secrets, ..Premises::default() };
        let warnings = stacks::roll_back(&mut tx, "shop", 1, &premises).unwrap().warnings.concat();

        let secret = tx.data_objects().by_name(DataKind::Secret, "password").unwrap();
        assert_eq!(&secret.spec.data.expose()[..], expected.as_bytes());
        assert_eq!(warnings.contains("\"swarmctl stack rollback shop 1 --keep-secrets\""), !keeps_secrets);
    }
}

#[tokio::test(start_paused = true)]
async fn a_removal_stops_each_service_after_those_that_depend_on_it() {
    let world = World::for_stacks().await;
    let mut spec = stack("db=1 app=1 web=1");
    for service in &mut spec.services {
        Arc::make_mut(&mut service.spec.task).container.stop_grace_period = Some(100 * SECOND);
    }
    world.deploy_with(&spec, &[], PRUNE, &Premises::default()).await;
    let id = |name| world.service(name).id.clone();
    let order = ["web", "app", "db"].map(id);

    world.write(|tx| stacks::remove(tx, "shop").unwrap()).await;

    for (position, stopping) in order.iter().enumerate() {
        // Each service takes nearly all the time that it has.
        world.plan_all().await;
        advance(99 * SECOND).await;
        world.step(&Rollouts).await;
        world.plan_all().await;

        let view = world.store.view();
        let wanted =
            |id: &ServiceId| view.tasks().by_service(id).any(|task| task.desired == TaskState::Running);
        assert!(!wanted(stopping) && order[position + 1..].iter().all(wanted), "at position {position}");
        assert_eq!(view.services().len(), 3, "a service has lost its addresses");

        for task in view.tasks().by_service(stopping) {
            world.observe(&task.id, TaskState::Shutdown).await;
        }
    }

    world.roll_out_for(5).await;
    assert_eq!((world.store.view().services().len(), world.store.view().stacks().len()), (0, 0));
}
