//! Every route against every role, and against requests that no page would send.

use std::net::{TcpListener, TcpStream};

use e2e::{Host, Lab, TIMEOUT, wait};

use super::{SITE, swarm_and_laptop};

/// Separates the answers in the output of one curl.
const END_OF_ANSWER: &str = "<end of answer>";

/// Sends a request once with each token, over one connection. An empty token stands for a visitor.
///
/// Each answer is the status, followed by the head and the body.
fn requests(host: &Host, tokens: &[&str], route: &str, more: &str) -> Vec<String> {
    let (method, path) = route.split_once(' ').unwrap();
    // A stream does not end, so only its head is read.
    let filter = if path.starts_with("/stream") { "--output /dev/full --no-buffer" } else { "" };
    let common =
        format!("-ksS --noproxy '*' -D - -w '{END_OF_ANSWER}' {filter} -X {method} {more} '{SITE}{path}'");
    let transfers = tokens.iter().map(|&token| match token {
        "" => common.clone(),
        _ => format!("{common} -H 'Authorization: Bearer {token}'"),
    });

    let output = host.sh(&format!("curl {}", Vec::from_iter(transfers).join(" --next ")));
    let answers = output.stdout.split(END_OF_ANSWER).take(tokens.len());
    answers.map(|answer| answer.strip_prefix("HTTP/1.1 ").unwrap_or(&output.stderr).to_owned()).collect()
}

fn request(host: &Host, token: &str, route: &str, more: &str) -> String {
    requests(host, &[token], route, more).remove(0)
}

fn wait_audit(manager: &Host, text: &str) {
    wait(text, TIMEOUT, || {
        let log = manager.sh("swarmctl audit --format '{{.Who}} {{.Action}} {{.Result}} {{.Detail}}'").ok();
        if log.contains(text) { Ok(()) } else { Err(log) }
    });
}

#[test]
fn a_request_needs_the_right_role_origin_and_token() {
    let lab = swarm_and_laptop("dashboard-routes", 1, 0);
    let h1 = lab.host(1);
    let project = "services: {web: {image: $IMG, deploy: {update_config: {monitor: 1s}}}}";
    h1.sh(&format!("swarmctl dashboard; echo '{project}' | swarmctl stack deploy -c - shop")).ok();

    every_route_needs_its_role(&lab);
    other_origins_and_guessed_tokens_are_refused_and_audited(h1, lab.host(2));
}

fn every_route_needs_its_role(lab: &Lab) {
    let h1 = lab.host(1);
    let laptop = lab.host(2);
    let [stranger, viewer, operator, admin] = ["operator --stack other", "viewer", "operator", "admin"]
        .map(|role| h1.sh(&format!("swarmctl token create --role {role}")).ok());
    let callers = ["", &stranger, &viewer, &operator, &admin];

    let service = &h1.services()[0].id;
    let node = h1.node("h1").id;
    let image = lab.web_image();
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
        ("GET /download?stack=shop GET /view/logs?stack=shop", "401 403 200 200 200"),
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
        ("POST /act/newer-images/shop/update-images", "401 403 403 200 200"),
        ("POST /act/sources/shop/sync POST /act/sources/shop/unfollow", "401 403 403 404 404"),
        ("DELETE /session", "401 409 409 409 409"),
    ];

    for (row, (routes, expected)) in routes.into_iter().enumerate() {
        // Each row has an address of its own, and so stays below the rate limit.
        laptop.sh(&format!("ip address add 192.168.77.{}/24 dev eth0", 100 + row)).ok();
        let from = format!("--interface 192.168.77.{}", 100 + row);
        for route in Vec::from_iter(routes.split(' ')).chunks(2).map(|words| words.join(" ")) {
            let answers = requests(laptop, &callers, &route, &from);

            let statuses = Vec::from_iter(answers.iter().map(|answer| &answer[..3]));
            assert_eq!(statuses.join(" "), expected, "{route}: {answers:#?}");
            assert!(answers.iter().all(|it| it.contains("content-security-policy: default-src 'none'")));

            let to_stranger = &answers[1];
            let shows_stack = to_stranger.starts_with("200") && to_stranger.contains("shop");
            assert!(!shows_stack, "{route} shows another stack: {to_stranger}");
        }
    }
    wait_audit(h1, "service update refused service update needs the role operator");
}

fn other_origins_and_guessed_tokens_are_refused_and_audited(h1: &Host, laptop: &Host) {
    let token = h1.sh("swarmctl token create --role admin").ok();
    let drain = format!("POST /act/nodes/{}/drain", h1.node("h1").id);
    for header in
        ["Origin: https://example.test", "Origin: https://192.168.77.11:8443", "Sec-Fetch-Site: same-site"]
    {
        assert!(request(laptop, &token, &drain, &format!("-H '{header}'")).starts_with("403"), "{header}");
    }
    wait_audit(h1, "another origin: https://example.test");
    assert!(request(laptop, "", "GET /terminal", "-H 'Origin: https://shell.test'").starts_with("403"));
    wait_audit(h1, "another origin: https://shell.test");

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
