//! A laptop reaches ports that no service publishes.

use e2e::{Background, Host, TIMEOUT};

use super::{QUICK, start_service};
use crate::dashboard::swarm_and_laptop;

const GET: &str = "curl -fsS -m 40 --noproxy '*' http://localhost:18080/";

/// Runs `swarmctl port-forward` with a token. `forward.log` gets its output and its exit code.
fn forward(laptop: &Host, manager: &Host, arguments: &str) -> Background {
    let folder = laptop.folder().display();
    let script = format!(
        "cd {folder}/..
         setpriv --pdeathsig KILL {} -H https://{} --token-file ada.token port-forward {arguments} >forward.log 2>&1
         echo \"exit code $?\" >>forward.log",
        e2e::program("swarmctl"),
        manager.addr()
    );

    let running = laptop.start_program("sh", &["-c", &script]);
    laptop.wait_output("cat forward.log", "Forwarding 127.0.0.1:");
    running
}

#[test]
fn a_forward_follows_its_task_until_its_token_is_revoked() {
    let lab = swarm_and_laptop("port forward", 2, 1);
    let [first, second, laptop] = [1, 2, 4].map(|number| lab.host(number));
    let old =
        start_service(&lab, "web", 1, &format!("--constraint node.hostname==h3 {QUICK} $IMG")).remove(0);
    second.wait_running("web", 1);
    first.sh("swarmctl token create --role admin ada >ada.token; swarmctl token create --role operator bob >bob.token").ok();

    let with_token = |name: &str, ports: &str| {
        laptop.sh(&format!(
            "swarmctl -H https://{} --token-file {name}.token port-forward web {ports}",
            second.addr()
        ))
    };
    with_token("bob", "18080:80").fails("needs the role admin");

    // The old task's id stands for its slot.
    let _forward = forward(laptop, second, &format!("{} 18080:80 18081:81", old.id));
    laptop.wait_output("cat forward.log", "\nForwarding 127.0.0.1:18081 to port 81 of web.1");
    let answer = laptop.sh(GET).ok();
    with_token("ada", "18080:80").fails("cannot listen on port 18080");
    assert!(!first.sh(&GET.replace("localhost", &laptop.addr().to_string())).succeeded());

    assert!(!laptop.sh(&GET.replace("18080", "18081")).succeeded());
    laptop.wait_output("cat forward.log", "nothing listens on port 81");

    first.sh("swarmctl service update --detach --constraint-rm node.hostname==h3 --constraint-add node.hostname==h1 web").ok();
    second.wait_running_without(&old, "web", 1);
    e2e::wait("the new task", TIMEOUT, || {
        let new = laptop.sh(GET);
        if new.succeeded() && new.stdout.trim() != answer { Ok(()) } else { Err(new) }
    });
    first
        .wait_output("swarmctl audit --format '{{.Who}} {{.Action}} {{.Detail}}' | grep ada", "port-forward");

    let _open = laptop.start_program("sh", &["-c", "exec busybox nc 127.0.0.1 18080 -e sleep 1d"]);
    let connections = "echo open=$(ss -Htn state established sport = 18080 | wc -l)";
    laptop.wait_output(connections, "open=1");
    first.sh("swarmctl token revoke ada").ok();
    laptop.wait_output("cat forward.log", "exit code 1");
    laptop.wait_output(connections, "open=0");
}

mod slow {
    use e2e::browser::Browser;

    use super::*;

    #[test]
    fn psql_and_a_browser_work_through_a_forward() {
        let lab = swarm_and_laptop("port forward clients", 1, 1);
        let [manager, laptop] = [1, 3].map(|number| lab.host(number));
        manager.sh("swarmctl token create --role admin ada >ada.token").ok();
        manager
            .sh(&format!(
                "swarmctl service create --name db --constraint node.hostname==h2 {}:1",
                lab.postgres_image()
            ))
            .ok();
        start_service(&lab, "web", 1, "$IMG");

        let _database = forward(laptop, manager, "db 15432:5432");
        let psql = "psql -h localhost -p 15432 -U postgres -At -v ON_ERROR_STOP=1";
        let copy = format!(
            "seq 1000000 | {psql} -c 'create table t (n int)' -c '\\copy t from pstdin' -c 'select count(*) from t'"
        );
        laptop.sh(&copy).prints("\n1000000");

        laptop.sh("rm forward.log").ok();
        let _site = forward(laptop, manager, "web 18080:80");
        let page = laptop.sh(GET).ok();
        let browser = Browser::start(laptop);
        browser.open("http://127.0.0.1:18080/");
        browser.wait_text("body", &page);
    }
}
