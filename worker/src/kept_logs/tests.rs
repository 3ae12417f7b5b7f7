use proto::model::STACK_LABEL;
use tempfile::TempDir;

use super::*;

const LINE: &str =
    r#"{"log":"disk quota exceeded\n","stream":"stdout","time":"2026-01-02T03:04:05.000000006Z"}"#;

async fn keep(logs: &KeptLogs, root: &TempDir, id: &str, stack: &str, text: &str) {
    let directory = root.path().join(id);
    fs::create_dir(&directory).await.unwrap();
    fs::write(directory.join("json.log"), text).await.unwrap();

    let mut task = Task::try_from(crate::task::samples::wire_task(id)).unwrap();
    task.service_annotations.labels.insert(STACK_LABEL.into(), stack.into());
    logs.keep(&task, true, &directory).await.unwrap();
}

async fn kept_tasks(logs: &KeptLogs) -> Vec<String> {
    let found = logs.find(&KeptLogSelector::default(), &LogQuery::default()).await;
    found.iter().map(|log| log.context.task_id.clone()).collect()
}

#[tokio::test]
async fn a_log_with_lines_outlasts_a_restart() {
    let root = TempDir::new().unwrap();
    let logs = KeptLogs::new(root.path());
    keep(&logs, &root, "loud", "shop", &format!("{LINE}\n")).await;
    keep(&logs, &root, "quiet", "shop", "").await;

    assert_eq!(kept_tasks(&KeptLogs::new(root.path())).await, ["loud"]);
}

#[tokio::test]
async fn a_log_without_an_intact_record_is_hidden_and_stays_until_it_expires() {
    for content in [Some("garbage"), Some(""), None] {
        let root = TempDir::new().unwrap();
        keep(&KeptLogs::new(root.path()), &root, "db", "shop", &format!("{LINE}\n")).await;
        let directory = root.path().join(FOLDER).join("db");
        match content {
            Some(content) => fs::write(directory.join(RECORD), content).await.unwrap(),
            None => fs::remove_file(directory.join(RECORD)).await.unwrap(),
        }

        let logs = KeptLogs::new(root.path());
        assert_eq!(kept_tasks(&logs).await, [""; 0]);
        assert!(directory.join("json.log").exists(), "{content:?}");

        let now = SystemTime::now();
        let index = logs.index().await;
        assert_eq!(index.lock().take_surplus(millis(now), None).len(), 0);
        let expired = index.lock().take_surplus(millis(now + MAX_AGE), None);
        assert_eq!(Vec::from_iter(expired.iter().map(|log| logs.directory(log))), [directory]);
    }
}

#[tokio::test]
async fn a_log_returns_when_its_record_can_be_read_again() {
    let root = TempDir::new().unwrap();
    let earlier = KeptLogs::new(root.path());
    for id in ["db", "web"] {
        keep(&earlier, &root, id, "shop", &format!("{LINE}\n")).await;
    }
    // Even root cannot read a link to itself.
    let record = root.path().join(FOLDER).join("db").join(RECORD);
    let aside = root.path().join("aside");
    fs::rename(&record, &aside).await.unwrap();
    fs::symlink(&record, &record).await.unwrap();

    let logs = KeptLogs::new(root.path());
    assert_eq!(kept_tasks(&logs).await, ["web"]);

    fs::rename(&aside, &record).await.unwrap();
    let mut kept = kept_tasks(&logs).await;
    kept.sort();
    assert_eq!(kept, ["db", "web"]);
    assert_eq!(logs.index().await.lock().iter().count(), 2);
}

#[tokio::test]
async fn a_log_is_kept_even_if_it_cannot_be_read_or_its_record_written() {
    for broken in ["json.log", RECORD] {
        let root = TempDir::new().unwrap();
        let directory = root.path().join("db");
        fs::create_dir(&directory).await.unwrap();
        fs::symlink(broken, directory.join(broken)).await.unwrap();
        if broken == RECORD {
            fs::write(directory.join("json.log"), format!("{LINE}\n")).await.unwrap();
        }

        let logs = KeptLogs::new(root.path());
        let task = Task::try_from(crate::task::samples::wire_task("db")).unwrap();
        logs.keep(&task, true, &directory).await.unwrap();

        assert_eq!(kept_tasks(&logs).await, ["db"], "{broken}");
    }
}

#[tokio::test]
async fn the_removal_of_a_stack_also_covers_its_tasks_that_end_later() {
    let root = TempDir::new().unwrap();
    let logs = KeptLogs::new(root.path());
    let text = format!("{LINE}\n");
    keep(&logs, &root, "early", "shop", &text).await;
    keep(&logs, &root, "other", "blog", &text).await;

    assert!(logs.remove_stack("shop").await);
    keep(&logs, &root, "late", "shop", &text).await;
    assert_eq!(kept_tasks(&logs).await, ["other"]);
    assert_eq!(std::fs::read_dir(root.path().join(FOLDER)).unwrap().count(), 1);
}
