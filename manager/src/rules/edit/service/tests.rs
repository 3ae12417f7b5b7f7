//! Updates that follow a failed one.

use raft_store::Actor;

use super::*;
use crate::fixtures::{service, store};

fn with_image(image: &str) -> Arc<ServiceSpec> {
    let mut spec = service(1, &[]).spec;
    Arc::make_mut(&mut Arc::make_mut(&mut spec).task).container.image = image.into();
    spec
}

/// A service that has gone from the image `first` to `second`.
fn changed(state: UpdateState, is_automatic_rollback: bool) -> Service {
    Service {
        spec: with_image("second"),
        previous_spec: Some(with_image("first")),
        update_status: Some(Box::new(UpdateStatus {
            state,
            is_automatic_rollback,
            ..UpdateStatus::default()
        })),
        ..service(1, &[])
    }
}

async fn update_to(current: &Service, image: &str) -> Service {
    store().await.update(&Actor::System, |tx| with_spec(tx, current, &with_image(image))).await.unwrap()
}

#[tokio::test]
async fn an_update_on_top_of_a_paused_one_keeps_the_last_working_spec() {
    for (state, image, previous) in [
        (UpdateState::Paused, "third", "first"),
        (UpdateState::Paused, "first", "second"),
        (UpdateState::Completed, "third", "second"),
        (UpdateState::RollbackPaused, "third", "second"),
    ] {
        let next = update_to(&changed(state, false), image).await;
        assert_eq!(next.previous_spec, Some(with_image(previous)), "{state:?}, then {image}");
    }
}

#[tokio::test]
async fn scaling_during_an_update_keeps_its_supervision_and_the_last_working_tasks() {
    let scaled = |image| ServiceSpec {
        mode: proto::model::Mode::Replicated { replicas: 7 },
        ..ServiceSpec::clone(&with_image(image))
    };

    for current in [UpdateState::Updating, UpdateState::Paused].map(|state| changed(state, false)) {
        let next = store()
            .await
            .update(&Actor::System, |tx| with_spec(tx, &current, &scaled("second")))
            .await
            .unwrap();

        assert_eq!(next.previous_spec, Some(Arc::new(scaled("first"))));
        assert_eq!(next.update_status, current.update_status);
    }
}

#[tokio::test]
async fn the_same_spec_clears_an_automatic_rollback_once_it_has_completed() {
    let completed = changed(UpdateState::RollbackCompleted, true);
    let next = update_to(&completed, "second").await;
    assert_eq!(next, Service { update_status: None, previous_spec: None, ..completed });

    let under_way = changed(UpdateState::RollbackStarted, true);
    let manual = changed(UpdateState::RollbackCompleted, false);
    for kept in [under_way, manual] {
        assert_eq!(update_to(&kept, "second").await, kept);
    }
}

#[tokio::test]
async fn a_later_update_cannot_roll_back_a_restriction_of_the_paused_one() {
    let mut paused = changed(UpdateState::Paused, false);
    let proven = Arc::make_mut(paused.previous_spec.as_mut().unwrap());
    Arc::make_mut(&mut proven.task).container.privileged = true;

    assert_eq!(update_to(&paused, "third").await.previous_spec, Some(paused.spec));
}
