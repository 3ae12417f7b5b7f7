//! Waits for something to appear in the store.

use raft_store::{Store, View};

/// Returns what `find` finds, as soon as it finds something in the store.
pub async fn until_found<T>(store: &Store, mut find: impl FnMut(&View) -> Option<T>) -> T {
    loop {
        let mut watch = store.watch();
        if let Some(found) = find(&watch.view) {
            return found;
        }
        // A watch that has fallen behind ends with an error: a new one begins with the newest view.
        while let Ok(commit) = watch.next().await {
            if let Some(found) = find(&commit.view) {
                return found;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{node, node_id, put, store};

    #[tokio::test]
    async fn returns_at_once_or_after_the_commit_with_the_object() {
        let store = store().await;
        put(&store, [node(1)]).await;
        let find = |number| move |view: &View| view.node(&node_id(number)).map(|node| node.id.clone());
        assert_eq!(until_found(&store, find(1)).await, node_id(1));
        let (found, ()) = tokio::join!(until_found(&store, find(2)), put(&store, [node(2)]));
        assert_eq!(found, node_id(2));
    }
}
