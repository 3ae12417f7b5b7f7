//! Each released client against a service for each of today's settings.

use proto::model::*;
use raft_store::Transaction;
use settings::labels::OF_SERVICE;

use super::*;
use crate::fixtures::{service, store};

const REPORT_0_3: &str = "manager,diagnosis,tunnels,data,data-in-env,pinned-data,jobs,rebalancing,task-policy,\
    generic-resources,ports,mesh,restricted-ports,overlays,node-local-networks,attachable,network-modes,volumes,\
    volume-placements,bind-options,log-drivers,log-options,privileged,devices,swap,seccomp,no-new-privileges,stdin,\
    stacks,swarm-images,shared-ports,compact-directory,many-tasks,desired-states,accounts,autoscaling,routes,policy,\
    policy-enforcement,multicast,underlay,wireguard";
const ADDED_IN_0_4: &str = "volume-objects,volume-copies,readmission,stack-rights,oidc,route-traffic,notifications,\
    upgrades,certificate-control,rule-messages,route-options,stopped-services,one-off-tasks,handover,at-most-one,\
    selinux,overlay-check";

/// Each route has something that 0.3 cannot read.
const NEWER_ROUTES: [&str; 9] = [
    "a.test:80,allow=192.0.2.1,rate-limit=5/s,burst=9,max-body=1m,compress,weight=5",
    "b.test:80,basic-auth=secret:users,forward-auth=http://login:80,auth-header=X-User",
    "c.test,redirect=https://a.test,redirect-status=302",
    "d.test:80,request-header=A:b,response-header=C:d,hsts,hsts-subdomains,hsts-preload",
    "e.test:80,maintenance,maintenance-allow=192.0.2.1,task-tls,task-tls-name=e.test",
    "f.test:443,tls=passthrough,http-port=80,proxy-protocol",
    "g.example.com:80,tls=acme-dns",
    "h.test:80,tls=default",
    "*:80,tls=none",
];
/// Each route has something that 0.4 does not know.
const NEWEST_ROUTES: [&str; 3] = [
    "j.test:80,cors=https://a.test,cors-methods=PUT,cors-headers=A,cors-expose=B,cors-credentials,cors-max-age=1m",
    "k.test:80,trust=192.0.2.1,trust-header=X-Forwarded-Host",
    "l.test:80,forward-auth=http://login:80,auth-keep-method",
];
const BASIC_ROUTE: &str =
    "shop.test/api:80,tls=none,sticky,strip-prefix,h2c,log,timeout=5s,idle-timeout=5s,trust=192.0.2.1";

/// The client of release 0.`minor`.
fn release(minor: u8) -> Client {
    Client(match minor {
        1 => Capabilities::CLIENT_0_1,
        2 => Capabilities::VERSION_0_2,
        3 => Capabilities::parse(REPORT_0_3),
        _ => Capabilities::parse(&format!("{REPORT_0_3},{ADDED_IN_0_4}")),
    })
}

/// Repeats the checks by which the conversion of that release fails on a spec that is valid today.
fn is_readable(minor: u8, spec: &wire::ServiceSpec) -> bool {
    use wire::service_spec::Mode::{Global, Replicated};

    let resources = spec.task.as_ref().and_then(|task| task.resources.clone()).unwrap_or_default();
    let mut targets = spec.autoscale.iter().flat_map(|autoscale| &autoscale.targets);
    match minor {
        1 => {
            matches!(spec.mode, Some(Replicated(_) | Global(_)))
                && spec.endpoint.as_ref().is_none_or(|endpoint| endpoint.ports.is_empty())
                && resources.swap_bytes.or(resources.memory_swappiness).is_none()
                && resources.reservations.is_none_or(|reserved| reserved.generic.is_empty())
        }
        3 => spec.routes.iter().all(|text| is_route_of_0_3(text)) && targets.all(|target| target.metric <= 3),
        _ => targets.all(|target| target.metric <= 4),
    }
}

fn is_route_of_0_3(text: &str) -> bool {
    let known = ["sticky", "strip-prefix", "h2c", "log", "timeout", "idle-timeout", "trust"];
    let is_known = |option: &str| match option.split_once('=').unwrap_or((option, "")) {
        ("tls", mode) => ["acme", "internal", "none"].contains(&mode) || mode.starts_with("secret:"),
        (name, _) => known.contains(&name),
    };
    text.len() <= 2048 && !text.starts_with("*:") && text.split(',').skip(1).all(is_known)
}

fn with(change: impl FnOnce(&mut ServiceSpec)) -> Service {
    let mut service = service(1, &[]);
    change(Arc::make_mut(&mut service.spec));
    service.previous_spec = Some(Arc::clone(&service.spec));
    service
}

fn with_task(change: impl FnOnce(&mut TaskSpec)) -> Service {
    with(|spec| change(Arc::make_mut(&mut spec.task)))
}

fn with_route(text: &str) -> Service {
    with(|spec| spec.routes = [BASIC_ROUTE, text].map(|text| text.parse().expect(text)).into())
}

fn scaling_on(targets: &str) -> Service {
    with(|spec| {
        spec.autoscale = Some(Box::new(Autoscale {
            replicas: ReplicaRange { min: 1, max: 3 },
            targets: ScaleTarget::parse_list(targets).unwrap(),
            down_delay: Autoscale::DEFAULT_DOWN_DELAY,
        }));
    })
}

/// Services with the setting of this label, and the first release that knows all of them.
fn with_setting(label: &str) -> (Vec<Service>, u8) {
    let pinned =
        |kind| DataReference { is_pinned: true, ..DataReference::new(kind, "id".into(), "key".into()) };
    let job = |mode| with(|spec| spec.mode = mode);

    match label.trim_start_matches("swarmd.") {
        "schedule" | "schedule-timezone" | "schedule-overlap" | "schedule-missed" => {
            (vec![job(Mode::GlobalJob), job(Mode::ReplicatedJob { max_concurrent: 1, completions: 2 })], 2)
        }
        "rebalance" => (vec![with(|spec| spec.rebalance_on_join = true)], 2),
        "pinned-secrets" | "pinned-configs" => {
            (vec![with_task(|task| task.container.data_references = vec![pinned(DataKind::Secret)])], 2)
        }
        "privileged" | "devices" => (vec![with_task(|task| task.container.privileged = true)], 2),
        "replicas" | "scale-down-delay" => (vec![scaling_on("cpu=70%")], 3),
        "allow-from" | "policy-mode" => {
            (vec![with(|it| it.inbound.rules = vec!["api:80".parse().unwrap()])], 3)
        }
        "allow-egress" | "egress-mode" => {
            (vec![with_task(|it| it.egress.rules = vec!["any".parse().unwrap()])], 3)
        }
        "allow-metadata" => (vec![with_task(|task| task.allow_metadata = true)], 6),
        "at-most-one" => (vec![with(|spec| spec.at_most_one = true)], 4),
        "prefer-local" => (vec![with(|spec| spec.prefer_local = true)], 5),
        "timeout" => (vec![with(|spec| spec.timeout = Some(std::time::Duration::from_secs(60)))], 5),
        "scale-on" => (vec![scaling_on("requests=5/s"), scaling_on("cpu=70%,requests=5/s")], 4),
        "routes" => {
            let long = format!("i.test/{}:80", "a".repeat(2048));
            (NEWER_ROUTES.into_iter().chain([long.as_str()]).map(with_route).collect(), 4)
        }
        _ => panic!("add a service with {label}, and hide its value from the releases that fail on it"),
    }
}

#[test]
fn each_release_reads_every_setting_and_updates_only_those_that_it_knows() {
    let swap = (vec![with_task(|task| task.swappiness = Some(10))], 2);
    let newest_routes = (NEWEST_ROUTES.map(with_route).into(), 5);
    for (services, since) in OF_SERVICE.iter().copied().map(with_setting).chain([swap, newest_routes]) {
        for (service, minor) in services.iter().flat_map(|service| (1..=4).map(move |minor| (service, minor)))
        {
            let shown = release(minor).service(service);
            for spec in [shown.spec.unwrap(), *shown.previous_spec.unwrap()] {
                assert!(is_readable(minor, &spec), "0.{minor} fails on {spec:?}");
                if minor >= since {
                    assert_eq!(ServiceSpec::try_from(spec).unwrap(), *service.spec);
                }
            }

            let may_update = release(minor).check_update(&service.spec).is_ok();
            assert_eq!(may_update, minor >= since, "0.{minor} and {:?}", service.spec);
        }
    }
}

#[test]
fn the_routes_of_this_test_have_every_option() {
    let texts = NEWER_ROUTES.into_iter().chain(NEWEST_ROUTES).chain([BASIC_ROUTE]);
    let routes = texts.map(|text| text.parse::<Route>().expect(text));
    let used = Vec::from_iter(routes.flat_map(|route| route.options()).map(|option| option.name));
    assert_eq!(Route::OPTION_NAMES.iter().find(|name| !used.contains(name)), None);
}

#[test]
fn only_the_routes_that_a_client_cannot_read_are_left_out() {
    let shown = release(3).service(&with_route(NEWER_ROUTES[0])).spec.unwrap();
    assert_eq!(shown.routes, [BASIC_ROUTE]);
}

#[test]
fn a_client_may_update_a_service_whose_newer_values_it_keeps() {
    let labels = [(FILES_IMAGE_LABEL.into(), "files@sha256:1".into())].into();
    let volume = Some(VolumeOptions { labels, ..VolumeOptions::default() });
    let mount = Mount { kind: MountType::Volume, volume, ..Mount::default() };

    let with_files = with_task(|task| task.container.mounts = vec![mount.clone()]);
    assert!(release(3).0.lacks(needs::to_store_service(&with_files.spec)).is_some());
    release(3).check_update(&with_files.spec).unwrap();

    let relabelled =
        with_task(|task| task.container.mounts = vec![Mount { relabel: Relabel::Shared, ..mount }]);
    release(3).check_update(&relabelled.spec).unwrap_err();
}

#[tokio::test]
async fn a_deploy_is_refused_if_it_would_drop_what_its_client_cannot_read() {
    let takes_checkpoints = StorageSpec { takes_checkpoints: true, ..StorageSpec::default() };
    for (at_most_one, storage, refusal) in [
        (false, StorageSpec::default(), None),
        (true, StorageSpec::default(), Some("service \"svc1\" needs a client that knows at-most-one")),
        (false, takes_checkpoints, Some("stack \"shop\" needs a client that knows copies of volumes")),
    ] {
        let service = with(|spec| {
            spec.annotations.labels.insert(STACK_LABEL.into(), "shop".into());
            spec.at_most_one = at_most_one;
        });
        let spec = ServiceSpec::clone(&service.spec);
        let services = vec![StackService { spec, has_default_restart: false, restarts_with: Vec::new() }];
        let project = StackSpec { services, storage, ..StackSpec::default() };

        let rollout = Some(proto::stack::Rollout {
            number: 1,
            started_at: Some(Default::default()),
            ..Default::default()
        });
        let stack =
            Stack::try_from(proto::stack::Stack { name: "shop".into(), rollout, ..Default::default() })
                .unwrap();
        let mut tx = Transaction::trial_on(store().await.view(), std::time::SystemTime::UNIX_EPOCH);
        tx.create(Revision {
            id: stack.revision_id(1),
            meta: Meta::default(),
            spec: project.clone(),
            data: Vec::new(),
        });
        tx.create(stack);
        tx.create(service);

        let refused = release(3).check_deploy(&tx, "shop", &project).err().map(|error| error.to_string());
        assert_eq!(refused, refusal.map(|refusal| format!("{refusal}: upgrade swarmctl")));
        release(4).check_deploy(&tx, "shop", &project).unwrap();
    }
}

#[test]
fn an_earlier_client_gets_routes_and_rules_only_as_texts() {
    let stored = with(|spec| {
        spec.routes.push("shop.test:80".parse().unwrap());
        spec.inbound.rules.push("api:80".parse().unwrap());
        Arc::make_mut(&mut spec.task).egress.rules.push("any:443".parse().unwrap());
    });

    for (client, messages) in [(release(4), 1), (release(3), 0)] {
        let shown = client.service(&stored);

        for spec in [shown.spec.unwrap(), *shown.previous_spec.unwrap()] {
            assert_eq!(ServiceSpec::try_from(spec.clone()).unwrap(), *stored.spec);
            assert_eq!(spec.route_specs.len(), messages);
            assert_eq!(spec.inbound.unwrap().rule_specs.len(), messages);
            assert_eq!(spec.task.unwrap().egress.unwrap().rule_specs.len(), messages);
        }
    }
}
