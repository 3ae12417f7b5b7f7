//! Logins that a task ties to its connection, such as NTLM.

use super::scripted::{GET, NO_CONTENT, ScriptedTask, answer, read_head, send};
use super::setup::{Setup, assert_has, until_closed};
use super::tasks::WORKING;

#[tokio::test]
async fn a_connection_with_a_login_serves_only_its_client() {
    for login in ["NTLM abc", "negotiate\tabc", "Basic abc\nAuthorization: Kerberos abc"] {
        let (setup, task) = ScriptedTask::behind_proxy("").await;
        let mut owner = setup.open(&format!("GET / HTTP/1.1\nHost: web\nAuthorization: {login}\n\n")).await;
        let mut logged_in = task.accept().await;
        answer(&mut logged_in, NO_CONTENT).await;
        read_head(&mut owner).await;

        send(&mut owner, "POST /own HTTP/1.1\nHost: web\nTransfer-Encoding: chunked\n\n1\nx\n0\n\n").await;
        assert_has(&read_head(&mut logged_in).await, "POST /own");
        answer(&mut logged_in, NO_CONTENT).await;
        read_head(&mut owner).await;

        let mut stranger = setup.open(GET).await;
        answer(&mut task.accept().await, NO_CONTENT).await;
        assert_has(&read_head(&mut stranger).await, "204");

        drop(owner);
        assert_eq!(until_closed(logged_in).await, "");
    }
}

#[tokio::test]
async fn a_client_with_a_login_stays_with_its_task() {
    let setup = Setup::with_tasks("", &WORKING).await;
    let mut client = setup.open("GET / HTTP/1.1\nHost: web\nAuthorization: NTLM abc\n\n").await;

    for _ in WORKING {
        assert_has(&read_head(&mut client).await, "Seen: 127.0.0.1");
        send(&mut client, GET).await;
    }
}
