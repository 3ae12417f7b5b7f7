//! The overview, and the pages that list objects.

use proto::account::audit_entry::Outcome;
use proto::account::{AuditEntry, ListAuditResponse};
use proto::network::{Flow, Flows};
use proto::stats::traffic::Latency;
use proto::stats::{
    Condition, Count, NetworkList, NetworkSummary, NodeList, NodeSummary, Overview, Problem, Resources,
    RouteList, RouteSummary, ServiceList, ServiceSummary, Severity, StackList, StackSummary, Traffic,
};

use super::{Answers, ESCAPED, MARKUP, condition};

#[tokio::test]
async fn each_page_of_an_empty_swarm_says_so() {
    let pages = [
        ("/", "All is well"),
        ("/", "Nothing runs here yet"),
        ("/stacks", "No stacks yet"),
        ("/services", "No services yet"),
        ("/services?q=web", "Nothing matches your search"),
        ("/routes", "No routes yet"),
        ("/volumes", "No volumes yet"),
        ("/backups", "swarmctl backup target add"),
        ("/operations", "No operations yet"),
        ("/networks", "No overlay networks yet"),
        ("/logs", "No logs yet"),
        ("/events", "No events yet"),
        ("/audit", "No entries yet"),
    ];
    for (address, text) in pages {
        assert_eq!(Answers::default().view(address).await.has(text).status, 200);
    }
}

#[tokio::test]
async fn a_problem_has_a_link_a_cause_and_a_remedy() {
    let down = Condition {
        reason: format!("it said {MARKUP}"),
        remedy: "Run `swarmctl info` there.".into(),
        ..condition(Severity::Critical, "down")
    };
    let problem = Problem {
        kind: "node".into(),
        id: "n1".into(),
        name: "h1".into(),
        condition: Some(down),
        ..Problem::default()
    };
    let overview = Overview { problems: vec![problem], total_problems: 1, ..Overview::default() };

    let page = Answers::default().with("GetOverview", overview).view("/").await;
    page.has(r#"<h2 class="verdict critical">"#).has("1 problem needs attention");
    page.has(r#"<a href="/nodes/n1">h1</a>"#);
    page.has(&format!("It said {ESCAPED}")).has("Run <code>swarmctl info</code> there.");
}

#[tokio::test]
async fn a_long_list_has_pages_that_keep_the_search() {
    let answers = Answers::default().with("ListServices", ServiceList { services: Vec::new(), total: 1001 });

    let second = answers.view("/services?q=web&page=2").await;
    second.has("Page 2 of 21 · 1,001 in all");
    second
        .has(r#"href="/services?page=1&amp;q=web">Previous"#)
        .has(r#"href="/services?page=3&amp;q=web">Next"#);

    answers.view("/services").await.lacks("Previous");
    answers.view("/services?page=99").await.lacks("Next").has(r#"page=21">Previous"#);
}

#[tokio::test]
async fn a_node_without_a_report_shows_no_load() {
    let node = NodeSummary {
        name: MARKUP.into(),
        addr: "10.0.0.1".into(),
        condition: Some(condition(Severity::Healthy, "ready")),
        role: "leader".into(),
        tasks: 3,
        capacity: Some(Resources { cpus: 4.0, memory_bytes: 0.0 }),
        ..NodeSummary::default()
    };

    let page =
        Answers::default().with("ListNodes", NodeList { nodes: vec![node], total: 1 }).view("/nodes").await;
    let row = &page.lacks("NaN").rows()[0];
    assert!(row.starts_with(&format!("{ESCAPED}|10.0.0.1|ready|leader|3|–|of 4|none reserved")), "{row}");
}

#[tokio::test]
async fn a_stack_lists_its_services() {
    let tasks = Some(Count { healthy: 1, total: 2 });
    let stack = StackSummary { name: MARKUP.into(), tasks, ..StackSummary::default() };
    let service = ServiceSummary {
        name: "web".into(),
        condition: Some(condition(Severity::Warning, "failing")),
        image: "registry.test/team/web:2@sha256:0123".into(),
        tasks,
        ..ServiceSummary::default()
    };
    let answers = Answers::default().with("ListServices", ServiceList { services: vec![service], total: 1 });
    let answers = answers.with("Summaries/ListStacks", StackList { stacks: vec![stack], total: 1 });

    assert_eq!(answers.view("/stacks").await.rows(), [format!("{ESCAPED}|0|/ 0|1|/ 2|–|–")]);
    assert_eq!(answers.view("/stacks/shop").await.rows(), ["web|failing|1|/ 2|web:2|–|–"]);
}

#[tokio::test]
async fn a_route_shows_its_traffic_and_the_last_day_of_its_certificate() {
    let route = RouteSummary {
        url: "https://shop.test".into(),
        service_name: "web".into(),
        port: 80,
        condition: Some(condition(Severity::Healthy, "ready")),
        tls: "acme".into(),
        expires_at: Some("2030-05-06T07:08:09Z".parse().unwrap()),
        ready_tasks: 2,
        spec: None,
        traffic: Some(Traffic {
            requests: 40.0,
            client_errors: 0.0,
            errors: 1.0,
            latency: Some(Latency { p50: 0.012, p95: 0.1, p99: 1.5 }),
        }),
    };
    let list = RouteList { routes: vec![route], total: 1, ..RouteList::default() };

    let page = Answers::default().with("ListRoutes", list).view("/routes").await;
    assert_eq!(
        page.rows(),
        ["https://shop.test|ready|web|port 80|2|40/s|2.5% fail|12ms|p99 1.5s|acme|until 2030-05-06"]
    );
}

#[tokio::test]
async fn flows_are_searched_at_both_ends() {
    let network = NetworkSummary { name: "back".into(), has_flows: true, ..NetworkSummary::default() };
    let flow = |source: &str, destination: &str, dropped_packets| Flow {
        source: source.into(),
        destination: destination.into(),
        dropped_packets,
        ..Flow::default()
    };
    let flows = vec![flow("web", "api", 0), flow("api", "db", 7), flow("web", "cache", 0)];
    let answers = Answers::default().with("ListNetworks", NetworkList { networks: vec![network], total: 1 });
    let answers = answers.with("ListFlows", Flows { flows, gaps: Vec::new() });

    let page = answers.view("/networks/back/flows?q=API").await;
    assert_eq!(page.has("Flows on back").rows(), ["web|api|0", "api|db|0|7 dropped"]);
}

#[tokio::test]
async fn the_audit_log_keeps_each_field_as_text() {
    let entry = AuditEntry {
        who: MARKUP.into(),
        target: MARKUP.into(),
        detail: MARKUP.into(),
        outcome: Outcome::Refused.into(),
        ..AuditEntry::default()
    };
    let log = ListAuditResponse { entries: vec![entry], total: 1 };

    let page = Answers::default().with("ListAudit", log).view("/audit").await;
    assert_eq!(page.has(r#"<span class="badge critical">refused</span>"#).html.matches(ESCAPED).count(), 3);
}
