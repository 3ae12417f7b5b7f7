//! The parts that all pages share: login, navigation, errors and headers.

use http::Request;
use http::header::CONTENT_SECURITY_POLICY;
use proto::account::{Grant, Role};
use tonic::Status;

use super::Answers;

#[tokio::test]
async fn a_missing_or_refused_token_leads_to_the_login() {
    let visitor = Answers::default().request(Request::get("/view/nodes")).await;
    let revoked = Answers::default().failing("WhoAmI", Status::unauthenticated("")).view("/nodes").await;

    for page in [visitor, revoked] {
        assert_eq!(page.has("<h1>Log in</h1>").status, 401);
    }
}

#[tokio::test]
async fn the_navigation_offers_only_what_the_token_may_see() {
    let nodes = r#"href="/nodes""#;
    let audit = r#"href="/audit""#;
    let of_stack = Grant { stack: "shop".into(), ..Grant::default() };

    Answers::for_role(Role::Admin).view("/stacks").await.has(nodes).has(audit);
    Answers::for_role(Role::Operator).view("/stacks").await.has(nodes).lacks(audit);
    Answers::for_grant(of_stack).view("/stacks").await.lacks(nodes).has("viewer of shop");
}

#[tokio::test]
async fn a_missing_object_is_named_as_text() {
    for (section, kind) in
        [("nodes", "node"), ("stacks", "stack"), ("services", "service"), ("networks", "overlay network")]
    {
        let page = Answers::default().view(&format!("/{section}/%3Cimg%3E")).await;
        assert_eq!(page.has(&format!("There is no {kind} &lt;img&gt;")).status, 404);
    }
}

#[tokio::test]
async fn a_refusal_is_a_page_but_an_outage_is_only_a_message() {
    let refusing = Answers::default().failing("ListAudit", Status::permission_denied("needs an admin"));
    assert_eq!(refusing.view("/audit").await.has("<h1>Not allowed</h1>").has("Needs an admin.").status, 403);

    let outage =
        Answers::default().failing("ListNodes", Status::unavailable("no leader")).view("/nodes").await;
    assert_eq!((outage.status, outage.html.as_str()), (503, "no leader"));
}

#[tokio::test]
async fn the_document_may_connect_only_to_the_managers() {
    let document = Answers::default().request(Request::get("/services/web")).await;

    let policy = document.headers[CONTENT_SECURITY_POLICY].to_str().unwrap();
    assert!(policy.starts_with("default-src 'none'"), "{policy}");
    assert!(policy.ends_with("connect-src 'self' https://10.0.0.2:2378"), "{policy}");
}

#[tokio::test]
async fn a_token_for_a_stack_learns_why_it_sees_no_nodes() {
    let answers =
        Answers::for_grant(Grant { role: Role::Operator.into(), stack: "shop".into(), ..Grant::default() });
    for address in ["/disks", "/nodes/n1"] {
        assert_eq!(answers.view(address).await.has("your access is limited to shop").status, 403);
    }
}
