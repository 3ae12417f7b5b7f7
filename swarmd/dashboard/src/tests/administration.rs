//! The pages of tokens, images and disks, and the login through OIDC.

use http::Request;
use proto::account::{Grant, ListTokensResponse, Person, Role, Token, token};
use proto::image::{ListResponse, Listed, SwarmImage};
use proto::oidc::Offer;
use proto::stats::{DiskSpace, NodeList, NodeSummary, ServiceList, ServiceSummary, Severity};
use tonic::Status;

use super::{Answers, ESCAPED, MARKUP};

#[tokio::test]
async fn the_login_always_offers_tokens() {
    let login = async |answers: Answers| answers.request(Request::get("/view/")).await;
    let offering = Answers::default().with("GetOffer", Offer { provider: "id.test".into() });
    let failing = Answers::default().failing("GetOffer", Status::unavailable(""));

    login(offering).await.has("Sign in with id.test").has("Access token");
    login(failing).await.lacks("Sign in with").has("Access token");
}

#[tokio::test]
async fn another_site_cannot_begin_a_sign_in() {
    let answers = Answers::default().failing("WhoAmI", Status::permission_denied("another origin"));
    let begin =
        async |site: &str| answers.request(Request::post("/oidc/begin").header("sec-fetch-site", site)).await;

    assert_eq!(begin("same-origin").await.status, 200);
    assert_eq!(begin("same-site").await.status, 403);
}

#[tokio::test]
async fn only_the_own_pages_can_open_a_websocket() {
    let answers = Answers::default().failing("WhoAmI", Status::permission_denied("another origin"));
    let open = async |origin: &str| {
        let request = Request::get("/terminal").header("host", "swarm.test").header("origin", origin);
        // The key and its proof are the example of RFC 6455.
        answers
            .request(
                request
                    .header("upgrade", "websocket")
                    .header("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="),
            )
            .await
    };

    let own = open("https://swarm.test").await;
    assert_eq!(own.status, 101);
    assert_eq!(own.headers["sec-websocket-accept"], "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
    assert_eq!(open("https://swarm.test:8080").await.status, 403);
    assert_eq!(answers.request(Request::get("/terminal")).await.status, 400);
}

#[tokio::test]
async fn expired_tokens_are_listed_but_expired_sessions_are_not() {
    let token = |name: &str, kind: token::Kind| Token {
        id: "1".into(),
        name: name.into(),
        kind: kind.into(),
        grant: Some(Grant::default()),
        expires_at: Some(prost_types::Timestamp { seconds: 1, nanos: 0 }),
        ..Token::default()
    };
    let person = Some(Person { groups: vec![MARKUP.into()], ..Person::default() });
    let tokens = vec![
        Token { person, expires_at: None, ..token(MARKUP, token::Kind::Session) },
        token("old", token::Kind::Session),
        token("ci", token::Kind::Api),
    ];

    let page = Answers::for_role(Role::Admin)
        .with("ListTokens", ListTokensResponse { tokens })
        .view("/tokens")
        .await;
    let [ci, person] = &page.rows()[..] else { panic!("{}", page.html) };
    assert!(ci.starts_with("ci|Access token|viewer|all") && ci.ends_with("expired|Revoke"), "{ci}");
    assert!(person.starts_with(&format!("{ESCAPED}|Signed in as a member of {ESCAPED}")), "{person}");
}

#[tokio::test]
async fn only_an_admin_can_remove_a_name_and_only_from_its_current_image() {
    let digest = |digit: &str| format!("sha256:{}", digit.repeat(64));
    let held = |digit, tags: &[&str]| Listed {
        image: Some(SwarmImage {
            digest: digest(digit),
            repository: "docker.io/library/app".into(),
            tags: tags.iter().map(|tag| ((*tag).into(), String::new())).collect(),
            platform: Some(Default::default()),
            ..SwarmImage::default()
        }),
        available_on: vec!["n1".into()],
        is_spreading: false,
    };
    let view = async |role| {
        let web = ServiceSummary {
            name: "web".into(),
            image: format!("app:1@{}", digest("1")),
            ..Default::default()
        };
        let images = vec![held("1", &[]), held("2", &["docker.io/library/app:1"])];
        let answers = Answers::for_role(role)
            .with("ListServices", ServiceList { services: vec![web], total: 1 })
            .with("Images/List", ListResponse { images });
        answers.view("/images").await
    };

    let page = view(Role::Admin).await;
    let [old, new] = &page.rows()[..] else { panic!("{}", page.html) };
    assert!(old.starts_with("app:1|111111111111|web|held by|n1") && old.ends_with("ago"), "{old}");
    assert!(new.starts_with("app:1|222222222222|–") && new.ends_with("Remove"), "{new}");
    view(Role::Operator).await.lacks("Remove");
}

#[tokio::test]
async fn a_disk_shows_the_managers_verdict_and_only_an_admin_measures_it() {
    let low = DiskSpace { total_bytes: 100 << 30, free_bytes: 2 << 30, severity: Severity::Warning.into() };
    let nodes = [Some(low), None].map(|disk| NodeSummary { name: MARKUP.into(), disk, ..Default::default() });
    let answers =
        |role| Answers::for_role(role).with("ListNodes", NodeList { nodes: nodes.to_vec(), total: 2 });

    let rows = answers(Role::Viewer).view("/disks").await.rows();
    assert!(rows[0].starts_with(&format!("{ESCAPED}|low|98")), "{rows:?}");
    assert_eq!(rows[1], format!("{ESCAPED}|no report|–|–"));

    answers(Role::Admin).view("/disks/n1").await.has("data-load").has("Prune images");
    answers(Role::Operator).view("/disks/n1").await.lacks("data-load").lacks("Prune images");
}
