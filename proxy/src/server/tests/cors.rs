//! What browsers are told about other origins. A story tries it with a real one.

use super::protections::{USERS, login, protect};
use super::scripted::{ScriptedTask, answer};
use super::setup::{Setup, assert_has, status};

const APP: &str = "Origin: https://app.test\n";
const WISHES: &str = "Access-Control-Request-Method: PUT\nAccess-Control-Request-Headers: authorization\n";

#[tokio::test]
async fn a_preflight_request_needs_no_login_and_reaches_no_task() {
    let setup = Setup::new("").await;
    protect(&setup, ",cors=https://app.test,cors-credentials,cors-max-age=10m", USERS);

    let preflight = setup.ask("OPTIONS /", &format!("{APP}{WISHES}")).await;
    assert!(status(&preflight) == "204" && !preflight.contains("Seen"), "{preflight}");
    for header in ["Origin: https://app.test", "Credentials: true", "Methods: PUT", "Headers: authorization"]
    {
        assert_has(&preflight, &format!("Access-Control-Allow-{header}\r\n"));
    }
    assert_has(&preflight, "Access-Control-Max-Age: 600");

    for (line, headers, expected) in [
        ("OPTIONS /", String::new(), "401"),
        ("PUT /", WISHES.into(), "401"),
        ("PUT /", login("ann:secret"), "200"),
    ] {
        let answer = setup.ask(line, &format!("{APP}{headers}")).await;
        assert_eq!(status(&answer), expected, "{line} {headers}");
        assert_has(&answer, "Access-Control-Allow-Origin: https://app.test");
    }
}

#[tokio::test]
async fn a_preflight_request_needs_an_allowed_origin_and_address() {
    for options in [",cors=https://app.test:8443", ",cors=*,allow=192.0.2.1"] {
        let setup = Setup::new(options).await;
        assert_eq!(status(&setup.ask("OPTIONS /", &format!("{APP}{WISHES}")).await), "403", "{options}");
    }
}

#[tokio::test]
async fn lists_replace_what_the_page_asks_for() {
    let setup =
        Setup::new(",cors=*,cors-methods=get,cors-methods=post,cors-headers=X-Key,cors-expose=ETag").await;
    let preflight = setup.ask("OPTIONS /", &format!("{APP}{WISHES}")).await;

    for header in
        ["Allow-Origin: *", "Allow-Methods: GET, POST", "Allow-Headers: X-Key", "Expose-Headers: ETag"]
    {
        assert_has(&preflight, &format!("Access-Control-{header}\r\n"));
    }
}

#[tokio::test]
async fn a_task_cannot_allow_more_than_its_route() {
    let (setup, task) = ScriptedTask::behind_proxy(",cors=https://other.test").await;
    let answering = async {
        answer(&mut task.accept().await, "HTTP/1.1 204 OK\nAccess-Control-Allow-Origin: *\n\n").await
    };

    let (response, _) = tokio::join!(setup.ask("GET /", APP), answering);
    assert!(!response.contains("Access-Control") && response.contains("Vary: Origin"), "{response}");
}
