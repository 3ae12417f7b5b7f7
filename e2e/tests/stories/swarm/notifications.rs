//! The swarm tells people about its problems, through receivers in the lab.

pub mod webhook;

use e2e::{Host, Lab, TIMEOUT, wait};
use serde_json::Value;

use self::webhook::Webhook;

const OK: &str = "200 OK";
const UNPLACEABLE: &str = "swarmctl service create -d --name gpu --constraint node.labels.gpu==yes $IMG";

fn wait_output(host: &Host, script: &str, text: &str) {
    wait(text, TIMEOUT, || {
        let output = host.sh(script);
        if output.stdout.contains(text) { Ok(()) } else { Err(output) }
    });
}

fn assert_no_secret(host: &Host) {
    let shown = host.sh("swarmctl notify ls --format json; swarmctl audit; swarmctl status || true").ok();
    assert!(shown.contains("notify add") && !shown.contains("s3cret"), "{shown}");
    assert!(!host.read_log().contains("s3cret"));
    assert_eq!(host.files_containing("s3cret"), [""; 0]);
}

#[test]
fn each_kind_of_webhook_gets_its_form_and_no_url_is_shown() {
    let lab = Lab::swarm("webhooks", 1, 0);
    let h1 = lab.host(1);
    let [ntfy, slack] = [8001, 8002].map(|port| Webhook::listen(h1, port));
    let addr = h1.addr();
    h1.sh(&format!(
        "swarmctl notify add --delay 1s --type ntfy phone http://:s3cret@{addr}:8001/topic
         echo http://{addr}:8002/s3cret/slack | swarmctl notify add --delay 1s chat -
         {UNPLACEABLE}"
    ))
    .ok();

    let pushed = ntfy.answer("CRITICAL service gpu: down\nCause: no suitable node", OK);
    for part in ["POST /topic?title=%5Bphone%5D+", "&priority=high", "authorization: Basic OnMzY3JldA=="] {
        assert!(pushed.head.contains(part), "{pushed:?}");
    }
    let posted: Value = serde_json::from_str(&slack.answer("gpu", OK).body).unwrap();
    assert!(posted["text"].as_str().unwrap().starts_with("```\n[chat] "), "{posted}");

    let test = |status| {
        std::thread::scope(|scope| {
            scope.spawn(|| slack.answer("This is a test", status));
            h1.sh("swarmctl notify test chat")
        })
    };
    test(OK).ok();
    test("404 Not Found").fails("404 Not Found");
    test("302 Found\r\nLocation: /elsewhere").fails("redirects");

    h1.sh(&format!("swarmctl notify add Chat http://{addr}:8002")).fails("chat");
    h1.sh(&format!("swarmctl notify add http://{addr}:8002/s3cret chat")).fails("name");
    assert_no_secret(h1);
    h1.sh("swarmctl notify rm phone chat").ok();
    assert_eq!(h1.sh("swarmctl notify ls --quiet").ok(), "");
}

#[test]
fn chats_and_push_services_get_the_field_that_they_need() {
    let lab = Lab::swarm("chats", 1, 0);
    let h1 = lab.host(1);
    let receiver = Webhook::listen(h1, 8001);

    for (flags, path, field) in [
        ("--type teams", "workflows/1", "/attachments/0/content/body"),
        ("--type discord", "api/webhooks/1/s3cret", "/content"),
        ("", "hooks/abcdefghijklmnopqrstuvw123", "/text"),
        ("", "message?token=s3cret", "/message"),
    ] {
        h1.sh(&format!("swarmctl notify add {flags} chat 'http://{}:8001/{path}'", h1.addr())).ok();
        let request = std::thread::scope(|scope| {
            scope.spawn(|| h1.sh("swarmctl notify test chat; swarmctl notify rm chat").ok());
            receiver.answer("This is a test", OK)
        });

        let body: Value = serde_json::from_str(&request.body).unwrap();
        assert!(
            body.pointer(field).is_some_and(|text| text.to_string().contains("This is a test")),
            "{request:?}"
        );
    }
}

#[test]
fn messages_survive_a_receiver_that_is_down_and_the_death_of_the_leader() {
    let lab = Lab::swarm("outbox", 3, 0);
    let leader = wait("a leader", TIMEOUT, || {
        lab.host(1).nodes().into_iter().find(|node| node.manager_status == "Leader").ok_or("there is none")
    });
    let leader = lab.host_named(&leader.hostname);
    let other = lab.hosts().iter().find(|host| host.name() != leader.name()).unwrap();
    let addr = other.addr();

    let receiver = Webhook::listen(other, 8001);
    other.sh(UNPLACEABLE).ok();
    wait_output(other, "swarmctl status", "service gpu: down");
    other.sh(&format!("swarmctl notify add --delay 1s ops http://{addr}:8001/s3cret")).ok();
    let refused = receiver.answer("gpu", "503 Service Unavailable");
    drop(receiver);
    wait_output(other, "swarmctl status", "notification ops: failing");

    other
        .sh(&format!("swarmctl notify add --type heartbeat --interval 1s beat http://{addr}:8002/ping"))
        .ok();
    other.sh("swarmctl service rm gpu").ok();
    leader.power_off();

    let receiver = Webhook::listen(other, 8001);
    assert_eq!(receiver.answer("gpu", OK).body, refused.body);
    let end: Value = serde_json::from_str(&receiver.answer(r#""Cause":"""#, OK).body).unwrap();
    assert!(end["Resolved"].to_string().contains("gpu"), "{end}");
    Webhook::listen(other, 8002).answer("GET /ping", OK);
    assert_no_secret(other);
}

#[test]
fn a_mail_server_gets_a_problem_and_its_end() {
    let lab = Lab::new("mail", 1);
    let h1 = lab.host(1);
    let addr = h1.addr();
    let folder = lab.folder().join("mail").display().to_string();
    h1.sh(&format!(
        "mkdir -m 755 {folder}; cd {folder}
         new='openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
         $new -subj /CN=root -keyout root.key -out root.pem
         $new -subj /CN=mail -keyout mail.key -out mail.pem -CA root.pem -CAkey root.key \
             -addext basicConstraints=CA:false -addext subjectAltName=IP:{addr}"
    ))
    .ok();
    let _exim =
        h1.start_program("unshare", &["--mount", "sh", "-c", include_str!("notifications/exim.sh"), &folder]);
    h1.launch_with_env(&[("SSL_CERT_FILE", &format!("{folder}/root.pem"))]);
    lab.form(1, "");
    wait_output(h1, "ss -ltn", ":587");

    let add = |server: &str| {
        format!(
            "swarmctl notify add --delay 1s ops '{server}from=swarm@mail.test&to=ann+ops@mail.test,bob@mail.test'"
        )
    };
    let test = |server: String| {
        let tested = h1.sh(&format!("{} >/dev/null 2>&1 && swarmctl notify test ops", add(&server)));
        h1.sh("swarmctl notify rm ops").ok();
        tested
    };
    test(format!("smtps://swarm:s3cret%2Fpw@{addr}?")).ok();
    test(format!("smtp://{addr}?tls=none&")).ok();
    test(format!("smtp://swarm:s3cret%2Fpw@{addr}:25?")).fails("add tls=none");
    test(format!("smtp://swarm:wrong@{addr}?")).fails("535");
    test("smtp://swarm:s3cret%2Fpw@127.0.0.1?".into()).fails("certificate");

    let queue = format!("cat {folder}/spool/input/*");
    h1.sh(&add(&format!("smtp://swarm:s3cret%2Fpw@{addr}?"))).ok();
    h1.sh(UNPLACEABLE).ok();
    wait_output(h1, &queue, "CRITICAL service gpu: down");
    wait_output(h1, &queue, "ann+ops@mail.test\nbob@mail.test");
    h1.sh("swarmctl service rm gpu").ok();
    wait_output(h1, &queue, "RESOLVED service gpu: down");

    h1.sh(&format!("swarmctl notify add team 'smtp://{addr}?tls=none&from=swarm@mail.test&to=gone@mail.test,cy@mail.test'")).ok();
    h1.sh("swarmctl notify test team").fails("has refused gone@mail.test");
    wait_output(h1, &queue, "1\ncy@mail.test\n");
    assert_no_secret(h1);
}
