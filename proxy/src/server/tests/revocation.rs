//! Streams whose client no longer passes the protections of its route.

use proto::model::DataKind;
use proto::route::{RouteFile, Routing};
use tokio::net::TcpStream;

use super::protections::{LATER_USERS, USERS, login, protect};
use super::scripted::{LOOPBACK, NO_CONTENT, ScriptedTask, answer, read_head, send};
use super::setup::{Setup, read_until, status, until_closed};
use super::tasks::WORKING;

const TUNNEL: &str = "Connection: upgrade\nUpgrade: websocket\n";
const ECHO: &str = "Transfer-Encoding: chunked\n";

/// Both kinds of streams echo what they get.
async fn open(setup: &Setup, kind: &str, headers: &str) -> TcpStream {
    let mut stream = setup.open(&format!("POST /socket HTTP/1.1\nHost: web\n{kind}{headers}\n")).await;
    read_head(&mut stream).await;
    assert_echoes(&mut stream).await;
    stream
}

async fn assert_echoes(stream: &mut TcpStream) {
    send(stream, "4\nping\n").await;
    read_until(stream, "ping\r\n").await;
}

#[tokio::test]
async fn a_stream_ends_with_its_users_password_but_outlives_other_changes() {
    for kind in [TUNNEL, ECHO] {
        let setup = Setup::new("").await;
        let bob = USERS.replace("ann", "bob");
        protect(&setup, "", &format!("{USERS}\n{bob}"));
        let mut anns = open(&setup, kind, &login("ann:secret")).await;
        let bobs = open(&setup, kind, &login("bob:secret")).await;

        protect(&setup, ",allow=127.0.0.1,rate-limit=1/h", USERS);
        assert_eq!(until_closed(bobs).await, "");
        assert_echoes(&mut anns).await;

        protect(&setup, "", LATER_USERS);
        assert_eq!(until_closed(anns).await, "");
    }
}

#[tokio::test]
async fn a_stream_of_an_open_route_ends_when_its_location_is_closed() {
    for (location, options) in
        [("web", ",allow=192.0.2.1"), ("web/socket", ",allow=192.0.2.1"), ("web", ",maintenance")]
    {
        for kind in [TUNNEL, ECHO] {
            let setup = Setup::new("").await;
            let stream = open(&setup, kind, "").await;

            setup.route(location, options, &WORKING);
            assert_eq!(until_closed(stream).await, "");
        }
    }
}

#[tokio::test]
async fn an_upload_ends_before_its_response() {
    let (setup, task) = ScriptedTask::behind_proxy("").await;
    let mut client = setup.open(&format!("PUT / HTTP/1.1\nHost: web\n{ECHO}\n5\nfirst\n")).await;
    let mut upload = task.accept().await;
    read_until(&mut upload, "first\r\n").await;

    let files = vec![RouteFile::new(DataKind::Secret, "users", USERS)];
    setup.update(Routing { files, ..task.routing("web", ",tls=none,basic-auth=secret:users") }, LOOPBACK);

    assert_eq!(status(&read_head(&mut client).await), "403");
    assert_eq!(until_closed(upload).await, "");
}

#[tokio::test]
async fn a_tunnel_ends_with_its_session_at_the_authentication_server() {
    let setup = Setup::new("").await;
    let server = ScriptedTask::new().await;
    setup.route("web", &format!(",forward-auth=http://127.0.0.1:{}/", server.port()), &WORKING);

    let approving = async {
        let mut connection = server.accept().await;
        answer(&mut connection, NO_CONTENT).await;
        connection
    };
    let (tunnel, connection) = tokio::join!(open(&setup, TUNNEL, "Cookie: session=1\n"), approving);
    drop(connection);

    tokio::time::pause();
    tokio::time::advance(std::time::Duration::from_secs(61)).await;
    tokio::time::resume();

    let asked = answer(&mut server.accept().await, "HTTP/1.1 401 Expired\nContent-Length: 0\n\n").await;
    assert!(asked.contains("Cookie: session=1"), "{asked}");
    assert_eq!(until_closed(tunnel).await, "");
}
