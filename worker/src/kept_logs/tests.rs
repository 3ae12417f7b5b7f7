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
async fn a_log_with_lines_outlasts_a_restart_and_a_half_removed_or_damaged_one_does_not() {
    let root = TempDir::new().unwrap();
    let logs = KeptLogs::new(root.path());
    keep(&logs, &root, "loud", "shop", &format!("{LINE}\n")).await;
    keep(&logs, &root, "quiet", "shop", "").await;
    keep(&logs, &root, "damaged", "shop", &format!("{LINE}\n")).await;
    fs::write(root.path().join(FOLDER).join("damaged").join(RECORD), "garbage").await.unwrap();
    let half_removed = root.path().join(FOLDER).join("half");
    fs::create_dir(&half_removed).await.unwrap();

    assert_eq!(kept_tasks(&KeptLogs::new(root.path())).await, ["loud"]);
    assert!(!half_removed.exists());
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
