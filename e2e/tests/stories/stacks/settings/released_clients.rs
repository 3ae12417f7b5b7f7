//! A released `swarmctl` lists, watches and removes objects that have every setting of today.
//!
//! The settings of services come from `rows`. A test here asks for each option of a route and each setting of a volume.

use e2e::s3::S3;
use e2e::{Lab, TIMEOUT};
use proto::model::Route;
use proto::model::setting_labels::OF_VOLUME;
use serde_json::{Map, Value, json};

use super::Project;
use super::rows::Spelling::Section;
use super::rows::State::Set;
use super::rows::{ROWS, Row};
use super::ways::Way;

/// The variable with the folder of the released programs.
const RELEASED: &str = "SWARMD_UPGRADE_FROM";

const ROUTES: [&str; 11] = [
    "a.test:80,allow=192.0.2.1,rate-limit=5/s,burst=9,max-body=1m,compress,weight=5",
    "b.test:80,basic-auth=secret:users,forward-auth=http://192.168.77.1:9,auth-header=X-User",
    "c.test,redirect=https://a.test,redirect-status=302",
    "d.test:80,request-header=A:b,response-header=C:d,hsts,hsts-subdomains,hsts-preload",
    "e.test:80,maintenance,maintenance-allow=192.0.2.1,task-tls,task-tls-name=e.test",
    "f.test:443,tls=passthrough,http-port=80,proxy-protocol",
    "g.test/api:80,sticky,strip-prefix,h2c,log,timeout=5s,idle-timeout=5s,trust=192.0.2.1",
    "h.test:80,tls=none",
    "j.test:80,cors=https://a.test,cors-methods=PUT,cors-headers=A,cors-expose=B,cors-credentials,cors-max-age=1m",
    "k.test:80,trust=192.0.2.1,trust-header=X-Forwarded-Host,forward-auth=http://192.168.77.1:9,auth-keep-method",
    "*:80,tls=none",
];

const VOLUME: &[(&str, &str)] = &[
    ("standby", "1"),
    ("every", "1s"),
    ("standby-node", "h2"),
    ("keep-history", "2h"),
    ("history-limit", "1G"),
    ("failover", "auto"),
    ("max-age", "1h"),
    ("lease", "30s"),
    ("copy-mode", "freeze"),
    ("max-pause", "20s"),
    ("before-copy", "db:true"),
    ("after-copy", "db:true"),
    ("hook-timeout", "30s"),
    ("rate-limit", "50M"),
    ("keep", "2h"),
    ("exclude", "false"),
    ("backup-schedule", "0 3 29 2 *"),
    ("backup-timezone", "Europe/Berlin"),
    ("backup-target", "offsite"),
    ("backup-keep", "daily=7"),
    ("backup-verify", "0 5 29 2 *"),
];

/// Further settings that an earlier release lacks, each with the name of its service.
const FLAGS: [(&str, &str); 5] = [
    ("requests", "--replicas 1..2 --scale-on requests=5/s --route requests.test:80"),
    ("swap", "--limit-memory 64m --memory-swap 128m --memory-swappiness 10"),
    ("generic", "--generic-resource gpu=1"),
    ("job", "--mode global-job --entrypoint true"),
    ("host", "--network host --replicas 0"),
];

/// Each command, with a part of its output. A release that lacks the command skips it.
const LISTS: &[(&str, &str, &str)] = &[
    ("info", "", "active"),
    ("node ls", "", "h2"),
    ("node inspect", "h1", "h1"),
    ("network ls", "", "lan"),
    ("network inspect", "lan closed shop_default", "closed"),
    ("task ls", "", "bank_db"),
    ("container start", "--attach $(swarmctl container create $IMG echo started)", "started"),
    ("secret ls", "", "users"),
    ("config ls", "", "site"),
    ("volume ls", "", "bank_db"),
    ("stack ls", "", "bank"),
    ("stack services", "shop", "shop_at-most-one"),
    ("stack ps", "bank", "bank_db"),
    ("stack history", "bank", "Deployed"),
    ("route ls", "", "f.test"),
    ("token ls", "", "ci"),
    ("volume standby ls", "", "bank_db"),
    ("volume copy ls", "", "bank_db"),
    ("volume operation ls", "", ""),
    ("backup ls", "", "complete"),
    ("backup target ls", "", "offsite"),
    ("backup schedule ls", "", "bank_db"),
];

const REMOVALS: &[(&str, &str)] = &[
    ("network rm", "lan closed"),
    ("stack rm", "shop bank"),
    ("secret rm", "users"),
    ("token rm", "ci"),
    ("backup rm", "$(swarmctl backup ls -q)"),
];

#[test]
fn every_option_of_a_route_and_setting_of_a_volume_is_set() {
    let routes = ROUTES.map(|text| text.parse::<Route>().expect(text));
    let options = Vec::from_iter(routes.iter().flat_map(Route::options).map(|option| option.name));
    assert_eq!(Route::OPTION_NAMES.iter().find(|name| !options.contains(name)), None);

    assert_eq!(OF_VOLUME.iter().find(|name| VOLUME.iter().all(|(set, _)| set != *name)), None);
}

#[test]
#[ignore = "needs the programs of an earlier version: see scripts/try-upgrade"]
fn a_released_client_lists_watches_and_removes_objects_with_every_setting() {
    let client = std::env::var(RELEASED).expect(RELEASED) + "/swarmctl";
    let lab = Lab::swarm_with_own_folders("released", 1, 1);
    let manager = lab.host(1);
    let s3 = S3::start(&lab);
    s3.add_target(manager, "offsite");
    let services = create_everything(&lab);

    let has = |command: &str| manager.sh(&format!("{client} {command} --help")).succeeded();
    let run = |line: &str| {
        let output = manager.sh_within(4 * TIMEOUT, &format!("{client} -H {} {line}", manager.socket()));
        assert!(!output.stderr.contains("upgrade"), "{line}: {output}");
        output.ok()
    };

    for (command, arguments, part) in LISTS.iter().filter(|(command, ..)| has(command)) {
        let listed = run(&format!("{command} {arguments}"));
        assert!(listed.contains(part), "{command}: {listed}");
    }

    let listed = run("service ls");
    for service in &services {
        assert!(listed.split_whitespace().any(|word| word == service), "{service}: {listed}");
        for command in ["inspect", "ps", "logs"] {
            run(&format!("service {command} {service}"));
        }
    }

    for service in &services {
        run(&format!("service rm {service}"));
    }
    assert_eq!(manager.sh("swarmctl service ls -q").ok(), "");
    for (command, arguments) in REMOVALS.iter().filter(|(command, _)| has(command)) {
        run(&format!("{command} {arguments}"));
    }
}

/// Returns the names of the services.
fn create_everything(lab: &Lab) -> Vec<String> {
    let shop = Project::new(lab, "shop", "\n");
    shop.sh("swarmctl swarm update --allow-privileged --allow-devices --proxy-protocol-from 192.0.2.1
             echo 1 | swarmctl secret create key -
             echo 1 | swarmctl config create site -
             echo 'ada:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=' | swarmctl secret create users -
             swarmctl network create --driver macvlan --scope swarm --subnet 10.77.0.0/24 -o parent=eth0 lan
             swarmctl network create --driver overlay --attachable --opt multicast closed
             swarmctl network policy default closed deny
             swarmctl token create --role operator --stack shop --stack bank --allow-exec ci")
        .ok();
    Way::Deploy(Set, Section).take(&shop, &[]).remove(0).ok();

    let settings = Map::from_iter(VOLUME.iter().map(|(name, value)| ((*name).into(), Value::from(*value))));
    let db = json!({
        "image": "$IMG",
        "stop_grace_period": "0s",
        "volumes": ["db:/data:z"],
        "deploy": { "update_config": { "monitor": "1s" } },
    });
    let bank = Project::new(lab, "bank", "\n");
    bank.write(
        "compose.yaml",
        &json!({ "services": { "db": db }, "volumes": { "db": { "x-swarmd": settings } } }).to_string(),
    );
    bank.sh("swarmctl node update --availability pause h2; swarmctl stack deploy").ok();
    bank.sh("swarmctl node update --availability active h2").ok();
    lab.host(1).wait_output("swarmctl volume standby ls", "fresh");
    lab.host(1).sh_within(4 * TIMEOUT, "swarmctl backup create --stack bank").ok();

    let routes = String::from_iter(ROUTES.map(|route| format!(" --route '{route}'")));
    let mut services = Vec::from_iter(ROWS.iter().map(Row::service).chain(["bank_db".into()]));
    for (name, flags) in FLAGS.into_iter().chain([("routed", routes.as_str())]) {
        shop.sh(&format!("swarmctl service create -d --stop-grace-period 0s --name {name} {flags} $IMG"))
            .ok();
        services.push(name.into());
    }

    // The catch-all must go first, since it would get the requests of the protected routes.
    services.reverse();
    services
}
