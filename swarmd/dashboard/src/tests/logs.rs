//! Logs as a page, a stream and a file, and the links to them.

use proto::stats::{Incident, Overview, Problem};
use proto::wire::{LogContext, LogMessage, SubscribeLogsMessage};

use super::*;
use crate::log_view::{LogView, Source};

/// Requests the output of a task that has written these lines.
async fn get(area: &str, parameters: &str, lines: impl IntoIterator<Item = String>) -> Rendered {
    let message = |line: String| LogMessage {
        context: Some(LogContext { task_id: "t1".into(), ..LogContext::default() }),
        data: line.into_bytes(),
        ..LogMessage::default()
    };
    let batch =
        SubscribeLogsMessage { silent_nodes: Vec::new(), messages: lines.into_iter().map(message).collect() };

    let request = Request::get(format!("/{area}?service=web&task=t1&{parameters}"))
        .header(AUTHORIZATION, "Bearer token");
    Answers::default().with("SubscribeLogs", batch).request(request).await
}

#[tokio::test]
async fn a_search_and_a_download_ignore_colours() {
    let lines = ["\x1b[31mERROR\x1b[0m disk\r\n", "fine\n"].map(String::from);

    let stream = get("stream", "q=error+disk", lines.clone()).await;
    stream.has(r#"<span class="red">ERROR</span> disk"#).lacks("fine").lacks("data-end");
    assert_eq!(get("download", "q=error", lines).await.html, "1970-01-01T00:00:00Z t1 | ERROR disk\n");
}

#[tokio::test]
async fn a_long_range_shows_its_end_and_says_what_is_missing() {
    let range =
        get("stream", "until=2027-01-01", (1..=1600).map(|number| format!("{MARKUP} {number}."))).await;

    range.has("The download has 100 earlier lines").lacks(" 100.").has(" 101.").has(" 1600.").has("data-end");
}

#[tokio::test]
async fn a_wrong_range_is_refused() {
    get("stream", "since=soon", []).await.has("since \"soon\": expected");
    get("stream", "since=2027-01-02&until=2027-01-01", []).await.has("ends before it begins");
}

#[tokio::test]
async fn a_problem_links_to_the_minutes_before_its_incident() {
    let incident = Incident {
        time: "2027-01-01T12:05:00.5Z".parse().ok(),
        route: "*.shop".into(),
        ..Incident::default()
    };
    let failing = Condition { incident: Some(incident), ..condition(Severity::Warning, "failing") };
    let problems = vec![Problem { condition: Some(failing), ..Problem::default() }];
    let answers = Answers::default()
        .with("GetOverview", Overview { problems, total_problems: 1, ..Overview::default() });

    let address =
        "/logs?errors=only&route=*.shop&since=2027-01-01T12%3A00%3A00Z&until=2027-01-01T12%3A05%3A30Z";
    answers.view("/").await.has(&address.replace('&', "&amp;")).lacks("Logs of that moment");

    let command = "route logs --errors --since 2027-01-01T12:00:00Z --until 2027-01-01T12:05:30Z '*.shop'";
    answers.view(address).await.has(command);
}

#[test]
fn the_command_for_a_search_has_its_text_as_a_pattern() {
    let view = LogView { search: "main() fails", ..LogView::live(Source::Service("web")) };

    assert_eq!(view.command(), r"swarmctl service logs -t -f --grep '(?i)main\(\) fails' web");
}
