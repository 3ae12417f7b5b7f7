//! Passwords, addresses, rates and sizes, and the attempts to get around them.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures_util::future::join_all;
use proto::model::DataKind;
use proto::route::{RouteFile, Routing};
use tokio::io::AsyncWriteExt;

use super::scripted::{ScriptedTask, read_head, send};
use super::setup::{Setup, assert_has, read_until, status, until_closed};
use super::tasks::WORKING;

/// The passwords are `secret` and `other`.
pub const USERS: &str = "ann:$2y$05$4pAg31AS18Eh14fjGrrMa.clYhT.PRl0KbFFZ4ypUxbErhUpAnbJm";
pub const LATER_USERS: &str = "ann:$2y$05$Y0Lz989rW5566QMzfQ4J5ulAQLZObTRum7zTiG1E/TKNebg0qG3mG";

pub fn protect(setup: &Setup, options: &str, users: &str) {
    let routing = setup.routing("web", &format!(",basic-auth=secret:users{options}"));
    let files = vec![RouteFile::new(DataKind::Secret, "users", users)];
    setup.update(Routing { files, ..routing }, &WORKING);
}

pub fn login(credentials: &str) -> String {
    format!("Authorization: basic {}\n", BASE64_STANDARD.encode(credentials))
}

async fn get(setup: &Setup, headers: &str) -> String {
    status(&setup.ask("GET /", headers).await).into()
}

#[tokio::test]
async fn only_the_right_password_gets_in() {
    let setup = Setup::new("").await;
    protect(&setup, "", USERS);

    assert_has(&setup.ask("OPTIONS /", "").await, "Www-Authenticate: Basic realm=");
    assert_eq!(get(&setup, &login("ann:secret")).await, "200");
    for headers in [
        login("ann:wrong"),
        login("ann:"),
        login("ann"),
        login("eve:secret"),
        login("ann:secret") + &login("root:"),
        "Authorization: Basic !\n".into(),
        "Connection: upgrade\nUpgrade: websocket\n".into(),
    ] {
        let mut stream = setup.open(&format!("GET / HTTP/1.1\nHost: web\n{headers}\n")).await;
        assert_eq!(status(&read_head(&mut stream).await), "401", "{headers}");
    }
}

#[tokio::test]
async fn a_replaced_password_stops_working_at_once() {
    let setup = Setup::new("").await;
    protect(&setup, "", USERS);
    assert_eq!(get(&setup, &login("ann:secret")).await, "200");

    protect(&setup, "", LATER_USERS);
    assert_eq!(get(&setup, &login("ann:secret")).await, "401");
    assert_eq!(get(&setup, &login("ann:other")).await, "200");
}

#[tokio::test]
async fn guessing_is_limited_even_for_a_remembered_password() {
    let setup = Setup::new("").await;
    protect(&setup, ",trust=127.0.0.1", USERS);
    assert_eq!(get(&setup, &login("ann:secret")).await, "200");

    for _ in 0..20 {
        assert_eq!(get(&setup, &login("ann:outdated")).await, "401");
    }
    assert_eq!(get(&setup, &login("ann:secret")).await, "200");

    let guesses = (0..30).map(|n| login(&format!("ann:{n}")));
    let answers = join_all(guesses.map(async |guess| get(&setup, &guess).await)).await;
    assert!(answers.iter().filter(|status| *status == "429").count() >= 15, "{answers:?}");

    let answer = setup.ask("GET /", &login("ann:secret")).await;
    assert!(status(&answer) == "429" && answer.contains("Retry-After"), "{answer}");
    assert_eq!(get(&setup, &(login("ann:secret") + "X-Forwarded-For: 192.0.2.1\n")).await, "200");
}

#[tokio::test]
async fn the_log_names_the_user_and_the_refusal() {
    let big = format!("Big: {}\n", "x".repeat(66_000));
    for (line, headers, user, refusal) in [
        ("GET /", login("ann:secret"), Some("ann"), None),
        ("GET /", login("ann:wrong"), Some("ann"), Some("password")),
        ("GET /", login("secret:"), None, Some("password")),
        ("GET /a/../b", String::new(), None, Some("path")),
        ("GET /", big, None, Some("head_size")),
    ] {
        let setup = Setup::new("").await;
        protect(&setup, ",log", USERS);
        setup.ask(line, &headers).await;

        let entry = setup.access_entry().await;
        assert_eq!([entry["user"].as_str(), entry["refusal"].as_str()], [user, refusal], "{entry}");
    }
}

#[tokio::test]
async fn a_missing_or_damaged_file_lets_nobody_in() {
    let setup = Setup::new(",basic-auth=secret:users").await;
    assert_eq!(get(&setup, &login("ann:secret")).await, "503");
    assert_has(&setup.next_error_line().await, "auth (1 so far): route web: the secret of basic-auth");

    protect(&setup, "", "ann:secret");
    assert_eq!(get(&setup, &login("ann:secret")).await, "503");
}

#[tokio::test]
async fn an_address_cannot_be_forged() {
    let setup = Setup::new(",allow=10.0.0.0/8").await;
    assert_eq!(get(&setup, "X-Forwarded-For: 10.0.0.1\nX-Real-IP: 10.0.0.1\n").await, "403");

    setup.route("web", ",allow=10.0.0.0/8,allow=127.0.0.1,trust=127.0.0.1", &WORKING);
    for (hops, expected) in [("10.0.0.1", "200"), ("10.0.0.1, 192.0.2.1", "403"), ("unknown", "403")] {
        assert_eq!(get(&setup, &format!("X-Forwarded-For: {hops}\n")).await, expected, "{hops}");
    }
}

#[tokio::test]
async fn the_rate_counts_failed_logins_and_survives_updates() {
    let setup = Setup::new("").await;
    for expected in ["401", "401", "429"] {
        protect(&setup, ",rate-limit=1/h,burst=2,trust=127.0.0.1", USERS);
        assert_eq!(get(&setup, "").await, expected);
    }

    assert_has(&setup.ask("GET /", "").await, "Retry-After: 3");
    assert_eq!(get(&setup, "X-Forwarded-For: 192.0.2.1\n").await, "401");
}

#[tokio::test]
async fn the_services_of_a_weighted_route_share_one_rate() {
    let setup = Setup::new(",weight=1").await;
    for service in ["blue", "green"] {
        let routing = setup.routing("web", ",weight=1,rate-limit=3/h");
        setup.update(Routing { service_name: service.into(), ..routing }, &WORKING);
    }

    for expected in ["200", "200", "200", "429", "429", "429"] {
        assert_eq!(get(&setup, "").await, expected);
    }
}

#[tokio::test]
async fn no_spelling_reaches_a_protected_path_through_an_open_route() {
    for open in ["web.a.test", "*.a.test", "*"] {
        let setup = Setup::new("").await;
        setup.route(open, "", &WORKING);
        setup.route("web.a.test/admin", ",allow=192.0.2.1", &WORKING);
        setup.route("web.a.test/admin/public", "", &WORKING);
        let get = async |path: &str| {
            setup.raw(&format!("GET {path} HTTP/1.0\nHost: WEB.a.test.\nX_Original-URL: /forged\n\n")).await
        };

        assert_eq!(status(&get("/admin/").await), "403");
        for path in ["//admin", "/%61dmin", "/Admin", "/admin;x", "/admin/public/%252e%252e"] {
            assert_eq!(status(&get(path).await), "400", "{path} through {open}");
        }
        for path in ["/admins", "/a%2Fb//c", "/admin/public/a"] {
            let answer = get(path).await;
            assert!(answer.contains(&format!(" {path} ")) && !answer.contains("forged"), "{answer}");
        }

        setup.route("web.a.test/admin", "", &WORKING);
        assert_eq!(status(&get("/Admin").await), "200");
    }
}

#[tokio::test]
async fn a_declared_length_is_refused_before_the_body_is_sent() {
    let setup = Setup::new(",max-body=5").await;
    assert_eq!(status(&setup.ask("POST /", "Content-Length: 5\n\nabc").await), "200");
    assert_eq!(status(&setup.ask("POST /", "Content-Length: 6\nExpect: 100-continue\n").await), "413");
}

#[tokio::test]
async fn a_client_that_sends_before_it_reads_gets_its_refusal() {
    let setup = Setup::new(",max-body=5").await;
    let body = vec![0; 16 << 20];

    let mut client =
        setup.open(&format!("POST / HTTP/1.1\nHost: web\nContent-Length: {}\n\n", body.len())).await;
    client.write_all(&body).await.unwrap();

    assert_eq!(status(&read_head(&mut client).await), "413");
}

#[tokio::test]
async fn curl_gets_every_early_answer_to_a_large_upload_over_http2() {
    let setup = Setup::new("").await;
    protect(&setup, "", USERS);
    setup.route("small", ",max-body=5", &WORKING);
    setup.route("idle", "", &[]);
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().set_len(4 << 20).unwrap();

    for (host, expected) in [("web", "401"), ("small", "413"), ("unknown", "404"), ("idle", "503")] {
        let upload = format!("@{}", file.path().display());
        let arguments =
            ["-o/dev/null", "-w%{http_code}", "--data-binary", &upload, &format!("http://{host}/")];
        assert_eq!(setup.curl(&arguments).await, expected);
    }
}

#[tokio::test]
async fn a_chunked_body_breaks_off_at_the_limit() {
    let (setup, task) = ScriptedTask::behind_proxy(",max-body=5").await;
    let mut client = setup.open("POST / HTTP/1.1\nHost: web\nTransfer-Encoding: chunked\n\n5\nfirst\n").await;
    let mut task = task.accept().await;
    read_until(&mut task, "first\r\n").await;

    send(&mut client, "1\nx\n0\n\n").await;

    assert_eq!(status(&read_head(&mut client).await), "413");
    assert_eq!(until_closed(task).await, "");
    assert_eq!(setup.errors("send"), 0);
}
