use std::ops::Range;
use std::time::{Duration, Instant, SystemTime};

use proto::model::NotifyTarget;
use proto::notify::{AddRequest, Delivery, Notification, TargetKind};
use proto::stats::ProblemCode::{self, *};
use proto::stats::{Problem, Severity};

use super::changes::Changes;
use super::message::Message;
use super::service::new_target;
use super::{chat, notifier, receiver};
use crate::fixtures::{node, put, store};
use crate::rules::condition;

fn problem(name: &str, code: ProblemCode) -> Problem {
    let severity = if matches!(code, NodeDown | DiskFull) { Severity::Critical } else { Severity::Warning };
    let condition = Some(condition::problem(code, severity, "bad", name, name));
    Problem { kind: "node".into(), id: name.into(), name: name.into(), condition, stack: String::new() }
}

/// Lists each problem during its seconds, with a delay of a minute and a receiver that is down.
fn simulate(problems: &[(Problem, Range<u64>)], mut delivery: Delivery) -> Delivery {
    let start = Instant::now();
    let mut changes = Changes::new(Duration::from_secs(60));
    let end = problems.iter().map(|(_, seconds)| seconds.end).max().unwrap() + 300;

    for second in (0..end).step_by(10) {
        let list =
            Vec::from_iter(problems.iter().filter(|(_, when)| when.contains(&second)).map(|(it, _)| it));
        if let Some(batch) = changes.observe(&list, &delivery.announced, start + Duration::from_secs(second))
        {
            batch.enqueue(&mut delivery, second.to_string(), SystemTime::UNIX_EPOCH);
        }
    }
    delivery
}

fn describe(delivery: &Delivery) -> Vec<String> {
    delivery.outbox.iter().map(|it| format!("{}s +{} -{}", it.id, it.total_begun, it.total_ended)).collect()
}

fn messages(problems: &[(Problem, Range<u64>)]) -> Vec<String> {
    describe(&simulate(problems, Delivery::default()))
}

#[test]
fn a_dead_node_with_a_hundred_services_is_one_message_and_so_is_its_return() {
    let mut problems = vec![(problem("n1", NodeDisconnected), 0..20), (problem("n1", NodeDown), 20..600)];
    problems.extend((0..100).map(|n| (problem(&format!("s{n}"), TasksUnplaced), 20 + n / 5..610 + n / 5)));

    assert_eq!(messages(&problems), ["100s +101 -0", "690s +0 -101"]);
}

#[test]
fn a_second_failover_is_announced_while_the_first_is_still_listed() {
    let diverged = |state| Problem {
        condition: Some(condition::warning(DataDiverged, state, "", "")),
        ..problem("db", DataDiverged)
    };
    let problems = [(diverged("diverged copy a"), 0..600), (diverged("diverged copy b"), 300..600)];

    assert_eq!(messages(&problems), ["60s +1 -0", "360s +1 -0", "660s +0 -2"]);
}

#[test]
fn a_short_problem_is_not_sent_and_a_flapping_one_is_sent_once() {
    assert_eq!(messages(&[(problem("web", TasksFailing), 0..50)]), [""; 0]);

    let crashes = Vec::from_iter((0..20).map(|n| (problem("web", TasksFailing), n * 30..n * 30 + 10)));
    assert_eq!(messages(&crashes), ["60s +1 -0", "640s +0 -1"]);
}

#[test]
fn a_stream_of_short_problems_holds_a_message_back_for_three_delays_at_most() {
    let mut problems =
        Vec::from_iter((0..40).map(|n| (problem(&format!("s{n}"), TasksFailing), n * 10..n * 10 + 20)));
    problems.push((problem("n1", NodeDown), 0..600));

    assert_eq!(messages(&problems), ["180s +1 -0", "660s +0 -1"]);
}

#[test]
fn a_problem_that_gets_worse_is_sent_again_and_nothing_ends_while_its_node_is_away() {
    let problems = [
        (problem("n1", LowDiskSpace), 0..200),
        (problem("n1", NodeDisconnected), 200..400),
        (problem("n1", NodeDown), 400..600),
    ];
    assert_eq!(messages(&problems), ["60s +1 -0", "260s +1 -0", "460s +1 -0", "660s +0 -2"]);
}

#[test]
fn a_disk_that_fills_up_has_not_recovered() {
    let problems = [(problem("n1", LowDiskSpace), 0..200), (problem("n1", DiskFull), 200..400)];
    assert_eq!(messages(&problems), ["60s +1 -0", "260s +1 -0", "460s +0 -1"]);
}

#[test]
fn a_service_has_not_recovered_when_a_failed_deploy_includes_its_problem() {
    let failing = Problem { kind: "service".into(), ..problem("shop_web", TasksFailing) };
    let mut condition = condition::warning(DeployFailed, "deploy failed", "shop_web: exit 1", "");
    condition.blame = Some(proto::stats::Blame { service_name: "shop_web".into(), is_taken_back: false });
    let deploy = Problem { condition: Some(condition), ..problem("shop", DeployFailed) };

    assert_eq!(messages(&[(failing, 0..200), (deploy, 200..400)]), ["60s +1 -0", "260s +1 -0", "460s +0 -2"]);
}

#[test]
fn a_new_leader_sends_only_the_end_of_an_announced_problem() {
    let stored = Delivery { announced: vec![problem("n1", NodeDown)], ..Delivery::default() };
    assert_eq!(describe(&simulate(&[(problem("n1", NodeDown), 0..200)], stored)), ["260s +0 -1"]);
}

#[test]
fn a_full_outbox_drops_the_oldest_messages_and_says_so() {
    let outages = Vec::from_iter((0..10).map(|n| (problem("n1", NodeDown), n * 200..n * 200 + 100)));
    let outbox = simulate(&outages, Delivery::default()).outbox;

    assert_eq!(outbox.len(), 16);
    assert!(Message { target: "ops", notification: &outbox[0] }.text(4000).contains("not be delivered: 4."));
}

#[test]
fn the_text_of_users_stays_text_and_messages_stay_short() {
    let name = "a\r\nBcc: b\u{1b}[31m ``` <!channel> @everyone <http://example.test|ü>";
    let notification = Notification {
        begun: vec![problem(name, NodeDown); 25],
        total_begun: 100,
        ..Notification::default()
    };
    let message = Message { target: "ops", notification: &notification };

    assert!(!message.title().contains(char::is_control));
    let text = message.text(4000);
    assert!(text.len() <= 4000 && text.contains("Further changes"), "{text}");
    assert!(!text.contains("\nBcc") && !text.contains(['\r', '\u{1b}']), "{text}");

    let slack = chat::slack(message)["text"].to_string();
    assert!(!slack.contains(['<', '>']), "{slack}");
    for (body, field, max_bytes) in [
        (chat::slack(message), "text", 2000),
        (chat::discord(message), "content", 2000),
        (chat::mattermost(message), "text", 4000),
    ] {
        let text = body[field].as_str().unwrap();
        assert!(text.len() <= max_bytes && text.matches('`').count() == 6, "{text}");
        assert!(!text.contains("<!channel>") && !text.contains("@everyone"), "{text}");
    }

    let card = chat::teams(message).to_string();
    assert!(card.len() < 28_000 && !card.contains(r#""TextBlock""#), "{card}");
    assert_eq!(message.for_programs()["Problems"][0]["Name"], name);
}

#[test]
fn teams_gets_an_adaptive_card_and_gotify_a_priority() {
    let notification =
        Notification { begun: vec![problem("n1", NodeDown)], total_begun: 1, ..Notification::default() };
    let message = Message { target: "ops", notification: &notification };

    let teams = chat::teams(message);
    let attachment = &teams["attachments"][0];
    assert_eq!(teams["type"], "message");
    assert_eq!(attachment["contentType"], "application/vnd.microsoft.card.adaptive");
    assert_eq!(attachment["content"]["type"], "AdaptiveCard");
    assert_eq!(attachment["content"]["body"][2]["inlines"][0]["text"], "Cause: n1");

    let gotify = chat::gotify(message);
    assert_eq!(gotify["title"], "[ops] node n1: bad");
    assert_eq!(gotify["priority"], 8);
    assert!(gotify["message"].as_str().unwrap().contains("Cause: n1"));
}

#[test]
fn a_url_has_a_kind_or_a_clear_error() {
    for (url, expected) in [
        ("https://ntfy.example.test/topic", "ntfy"),
        ("HTTPS://chat.example.test/1/slack", "slack"),
        ("https://discord.com/api/webhooks/1/x", "discord"),
        ("https://discord.com/api/webhooks/1/x/slack", "slack"),
        ("https://notdiscord.com/api/webhooks/1/x", "json"),
        ("https://a.environment.api.powerplatform.com/powerautomate/automations/direct?sig=x", "teams"),
        ("https://chat.example.test/hooks/abcdefghijklmnopqrstuvw123", "mattermost"),
        ("https://example.test/hooks/deploy", "json"),
        ("https://push.example.test/message?token=x", "gotify"),
        ("http://[::1]:8080", "json"),
        ("smtps://me:pw@mail.test?from=a@b.test&to=c+d@b.test,e@b.test", "mail"),
        ("https://ntfy.example.test", "it must end with the topic"),
        ("example.test/hook", "relative URL"),
        ("ftp://example.test", "it must begin with"),
        ("https://example.test/a\nb", "it contains a space"),
        ("smtp://mail.test?to=a@b.test", "it needs one sender"),
        ("smtp://mail.test?from=a@b.test&to=a@b.test%0d%0aDATA", "its parameter \"to\""),
        ("smtp://mail.test?from=a@b.test&to=a@b.test&cc=c@b.test", "its only parameters"),
        ("smtp://me@mail.test?from=a@b.test&to=a@b.test", "a login needs"),
        ("smtp://me:pw@mail.test?from=a@b.test&to=a@b.test&tls=none", "tls=none would"),
    ] {
        let result =
            receiver::check(url, None).map_or_else(|error| error.to_string(), |kind| kind.name().into());
        assert!(result.starts_with(expected), "{url}: {result}");
    }
}

fn request(name: &str, kind: TargetKind, delay_seconds: Option<u64>) -> AddRequest {
    AddRequest {
        name: name.into(),
        kind: Some(kind.into()),
        url: "https://example.test/s3cret".into(),
        delay: delay_seconds.map(|seconds| Duration::from_secs(seconds).try_into().unwrap()),
        interval: None,
    }
}

#[test]
fn settings_that_do_not_fit_are_refused_without_the_url() {
    for (request, field) in [
        (request("https://example.test/s3cret", TargetKind::Json, None), "name"),
        (request("ops", TargetKind::Mail, None), "URL"),
        (request("ops", TargetKind::Json, Some(0)), "delay"),
        (request("ops", TargetKind::Heartbeat, Some(5)), "delay"),
    ] {
        let error = new_target(request).unwrap_err().to_string();
        assert!(error.starts_with(field) && !error.contains("s3cret"), "{error}");
    }
}

#[test]
fn a_target_is_stored_whole_and_printed_without_its_url() {
    let mut target = new_target(request("ops", TargetKind::Slack, Some(5))).unwrap();
    target.delivery = simulate(&[(problem("n1", NodeDown), 0..100)], Delivery::default());
    let stored = proto::notify::Target::from(&target);

    assert!(!format!("{target:?} {stored:?}").contains("s3cret"));
    assert_eq!(NotifyTarget::try_from(stored).unwrap(), target);
}

#[tokio::test]
async fn the_list_is_read_only_for_a_target_and_less_often_in_a_large_swarm() {
    let store = store().await;
    put(&store, [new_target(request("beat", TargetKind::Heartbeat, None)).unwrap()]).await;
    assert_eq!(notifier::pause(&store.view()), None);

    put(&store, [new_target(request("ops", TargetKind::Json, Some(6))).unwrap()]).await;
    assert_eq!(notifier::pause(&store.view()), Some(Duration::from_secs(1)));

    put(&store, (1..=200).map(node)).await;
    assert_eq!(notifier::pause(&store.view()), Some(Duration::from_secs(2)));
}
