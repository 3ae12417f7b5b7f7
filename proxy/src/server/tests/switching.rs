//! Routes that several services split, and tasks that leave with open requests.

use proto::route::proxy_command::Kind;
use proto::route::{ProxyCommand, Routing};

use super::setup::{Setup, read_until, status, wait};
use super::tasks::WORKING;

const GREEN: &[&str] = &[WORKING[1]];

impl Setup {
    /// Gives the service `green` a share of the route `web`.
    fn green(&self, options: &str, tasks: &[&str]) {
        self.update(Routing { service_name: "green".into(), ..self.routing("web", options) }, tasks);
    }

    fn remove_service(&self, id: &str) {
        self.server.update(ProxyCommand {
            kind: Kind::Update.into(),
            removed: vec![id.into()],
            ..ProxyCommand::default()
        });
    }

    /// Sends 20 requests, and counts the answers of `green`.
    async fn count_green(&self, headers: &str) -> usize {
        let mut count = 0;
        for _ in 0..20 {
            let answer = self.ask("GET /", headers).await;
            assert_eq!(status(&answer), "200", "{answer}");
            count += usize::from(answer.contains("Seen: 127.0.0.2"));
        }
        count
    }
}

#[tokio::test]
async fn requests_follow_the_weights_of_the_services_that_have_tasks() {
    let setup = Setup::new("").await;

    setup.green(",weight=25", GREEN);
    assert!((3..=5).contains(&setup.count_green("").await));
    setup.green(",weight=1000", &[]);
    assert_eq!(setup.count_green("").await, 0);
    setup.green(",weight=0", GREEN);
    assert_eq!(setup.count_green("").await, 0);

    setup.update(Routing { wants_tasks: false, ..setup.routing("web", "") }, &[]);
    assert_eq!(status(&setup.ask("GET /", "").await), "503", "the weight 0 is no fallback");
    setup.remove_service("web");
    assert_eq!(setup.count_green("").await, 20);
}

#[tokio::test]
async fn a_sticky_client_keeps_its_service_until_the_weight_is_zero() {
    let setup = Setup::new(",sticky").await;
    let answer = setup.ask("GET /", "").await;
    let cookie = answer.split_once("Set-Cookie: ").unwrap().1.split_once(';').unwrap().0;
    let header = format!("Cookie: {cookie}\n");

    setup.green(",sticky,weight=1000", GREEN);
    assert_eq!(setup.count_green(&header).await, 0);

    setup.route("web", ",sticky,weight=0", &WORKING[..1]);
    assert_eq!(setup.count_green(&header).await, 20);
}

#[tokio::test]
async fn an_open_share_is_no_way_around_the_protections_of_another() {
    // Without a certificate, the redirect to HTTPS is a 503.
    for (protection, expected) in [("allow=10.0.0.0/8", "403"), ("tls=internal", "503")] {
        let setup = Setup::new(&format!(",weight=0,{protection}")).await;
        setup.green("", GREEN);
        assert_eq!(status(&setup.ask("GET /", "").await), expected);

        setup.remove_service("web");
        assert_eq!(setup.count_green("").await, 20);
    }
}

#[tokio::test]
async fn a_removed_task_is_busy_until_its_response_has_ended() {
    let removals: [fn(&Setup); 2] =
        [|setup| setup.route("web", "", GREEN), |setup| setup.remove_service("web")];
    for remove in removals {
        let setup = Setup::new("").await;
        let mut request =
            setup.open("POST / HTTP/1.1\nHost: web\nTransfer-Encoding: chunked\n\n4\nping\n").await;
        read_until(&mut request, "ping").await;
        let mut socket =
            setup.open("GET /socket HTTP/1.1\nHost: web\nConnection: upgrade\nUpgrade: websocket\n\n").await;
        assert_eq!(status(&read_until(&mut socket, "\r\n\r\n").await), "101");

        remove(&setup);
        assert_eq!(setup.server.busy_tasks(), ["0@127.0.0.1"]);

        drop(request);
        wait("only the WebSocket to be left", || setup.server.busy_tasks().is_empty().then_some(())).await;
    }
}
