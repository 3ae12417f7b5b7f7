//! Every route against every role, and against requests that no page would send.

use std::net::{TcpListener, TcpStream};

use e2e::{Host, Lab, TIMEOUT, wait};

use super::{SITE, swarm_and_laptop};

/// Returns the status, followed by the head and the body.
fn request(host: &Host, token: &str, route: &str, more: &str) -> String {
    let (method, path) = route.split_once(' ').unwrap();
    let login = if token.is_empty() { String::new() } else { format!("-H 'Authorization: Bearer {token}'") };
    // A stream does not end, so only its head is read.
    let filter = if path.starts_with("/stream") { "--output /dev/full --no-buffer" } else { "" };
    let output =
        host.sh(&format!("curl -ksS --noproxy '*' -D - {filter} -X {method} {login} {more} '{SITE}{path}'"));
    output.stdout.strip_prefix("HTTP/1.1 ").unwrap_or(&output.stderr).to_owned()
}

fn wait_audit(manager: &Host, text: &str) {
    wait(text, TIMEOUT, || {
        let log = manager.sh("swarmctl audit --format '{{.Who}} {{.Action}} {{.Result}} {{.Detail}}'").ok();
        if log.contains(text) { Ok(()) } else { Err(log) }
    });
}

#[test]
fn every_route_needs_its_role() {
    let lab = swarm_and_laptop("dashboard-routes", 1, 0);
    let (h1, laptop) = (lab.host(1), lab.host(2));
    h1.sh(
        r#"swarmctl dashboard; echo "services: { web: { image: $IMG } }" | swarmctl stack deploy -c - shop"#,
    )
    .ok();
    let tokens = ["operator --stack other", "viewer", "operator", "admin"]
        .map(|role| h1.sh(&format!("swarmctl token create --role {role}")).ok());
    let (service, node, image) = (&h1.services()[0].id, h1.node("h1").id, lab.web_image());
    let routes: [(&str, &str); _] = [
        ("GET / GET /services/shop_web GET /assets/app.js", "200 200 200 200 200"),
        ("GET /view/ GET /view/stacks GET /view/services GET /view/networks", "401 200 200 200 200"),
        ("GET /view/logs GET /view/events GET /view/volumes POST /session", "401 200 200 200 200"),
        (
            "GET /view/nodes GET /view/nodes/h1 GET /view/stacks/shop GET /trace?from=shop_web&to=shop_web",
            "401 403 200 200 200",
        ),
        (
            "GET /view/services/shop_web GET /view/networks/shop_default GET /stream?service=shop_web",
            "401 404 200 200 200",
        ),
        ("GET /view/audit", "401 403 403 403 200"),
        (
            "GET /trace?from=shop_web&to=192.168.77.11 POST /act/stacks/shop/rollback?value=1",
            "401 403 403 200 200",
        ),
        (
            &format!("POST /act/services/{service}/scale?value=1 POST /act/services/{service}/restart"),
            "401 403 403 200 200",
        ),
        (&format!("POST /act/services/{service}/image?value={image}"), "401 403 403 200 200"),
        (&format!("POST /act/services/{service}/rollback?value=1"), "401 403 403 409 409"),
        (&format!("POST /act/nodes/{node}/drain POST /act/nodes/{node}/activate"), "401 403 403 200 200"),
        ("DELETE /session", "401 409 409 409 409"),
    ];
    for (row, (routes, expected)) in routes.into_iter().enumerate() {
        // Each row has an address of its own, and so stays below the rate limit.
        laptop.sh(&format!("ip address add 192.168.77.{}/24 dev eth0", 100 + row)).ok();
        let from = format!("--interface 192.168.77.{}", 100 + row);
        for route in Vec::from_iter(routes.split(' ')).chunks(2).map(|words| words.join(" ")) {
            let callers = std::iter::once("").chain(tokens.iter().map(String::as_str));
            let answers = Vec::from_iter(callers.map(|token| request(laptop, token, &route, &from)));
            assert_eq!(
                Vec::from_iter(answers.iter().map(|answer| &answer[..3])).join(" "),
                expected,
                "{route}: {answers:#?}"
            );
            assert!(
                answers.iter().all(|answer| answer.contains("content-security-policy: default-src 'none'"))
            );
            assert!(
                !answers[1].starts_with("200") || !answers[1].contains("shop"),
                "{route} shows another stack: {}",
                answers[1]
            );
        }
    }
    wait_audit(h1, "service update refused service update needs the role operator");
}

#[test]
fn other_origins_and_guessed_tokens_are_refused_and_audited() {
    let lab = swarm_and_laptop("dashboard-refusals", 1, 0);
    let (h1, laptop) = (lab.host(1), lab.host(2));
    let token = h1.sh("swarmctl dashboard >/dev/null; swarmctl token create --role admin").ok();
    let drain = format!("POST /act/nodes/{}/drain", h1.node("h1").id);
    for header in
        ["Origin: https://example.test", "Origin: https://192.168.77.11:8443", "Sec-Fetch-Site: same-site"]
    {
        assert!(request(laptop, &token, &drain, &format!("-H '{header}'")).starts_with("403"), "{header}");
    }
    wait_audit(h1, "another origin: https://example.test");
    let guess = |number: u32| request(laptop, &format!("{}{number:05}", &token[..80]), "POST /session", "");
    assert!((0..500).map(guess).any(|answer| answer.starts_with("429")));
    wait_audit(h1, "anonymous dashboard login refused");
    assert!(request(laptop, &token, "GET /view/", "").starts_with("200"), "a valid token is not locked out");
}

#[test]
fn it_is_switched_on_and_off_and_a_link_works_once() {
    let lab = Lab::swarm("dashboard-switch", 1, 0);
    let h1 = lab.host(1);
    let taken = h1.in_netns(|| TcpListener::bind("0.0.0.0:2378")).expect("it is off by default");
    assert!(
        h1.sh("swarmctl dashboard")
            .refused()
            .contains("cannot listen on 0.0.0.0:2378: Address already in use")
    );
    drop(taken);
    h1.sh("swarmctl dashboard --listen 192.168.77.11:80").fails("every manager listens there");

    let link = h1.sh("swarmctl dashboard --role viewer").ok();
    let login = link.strip_prefix(&format!("{SITE}/#login=")).unwrap();
    assert!(request(h1, login, "GET /view/", "").starts_with("403"));
    let session = request(h1, login, "POST /session", "").lines().last().unwrap().to_owned();
    assert!(request(h1, login, "POST /session", "").starts_with("401"));
    assert!(request(h1, &session, "POST /session", "").starts_with("403"), "a session cannot renew itself");
    let silent =
        h1.in_netns(|| Vec::from_iter((0..400).map(|_| TcpStream::connect("127.0.0.1:2378").unwrap())));
    assert!(request(h1, &session, "GET /view/", "").contains("<small>viewer"));
    drop(silent);
    h1.sh("curl -sS --noproxy '*' http://127.0.0.1:2378").prints("begins with https://");
    h1.sh("swarmctl service create -d --publish 2378:80 $IMG").fails("the swarm itself uses this port");

    h1.sh("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=own \
               -addext subjectAltName=IP:192.168.77.11 -keyout key.pem -out cert.pem
           swarmctl dashboard --cert cert.pem --key key.pem")
        .ok();
    h1.sh("swarmctl dashboard --cert cert.pem --key cert.pem").fails("expected a private key");
    h1.kill();
    h1.start();
    h1.sh(&format!("swarmctl dashboard; curl -sS --noproxy '*' --cacert cert.pem {SITE}"))
        .prints("<title>swarmd");
    h1.sh(r#"curl -sS --noproxy '*' "$(swarmctl dashboard --listen 127.0.0.1:8000)""#)
        .prints("<title>swarmd");
    h1.sh("swarmctl dashboard --off").ok();
    assert_eq!(h1.sh("swarmctl token ls -q").ok(), "");
    wait("the port to be free", TIMEOUT, || h1.in_netns(|| TcpListener::bind("127.0.0.1:8000")));
}
