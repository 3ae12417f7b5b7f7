use std::sync::Arc;
use std::time::Duration;

use proptest::collection::btree_map;
use proptest::option;
use proptest::prelude::*;
use proto::model::*;
use proto::stack as wire;

use super::account::grant;
use super::network::network;
use super::part::{few, id, meta, text, time, value};
use super::service::spec;

prop_compose! {
    pub fn revision()(
        (id, meta, data) in (id(), meta(), few(id())),
        services in few(service().boxed()),
        networks in few(network().prop_map(|network| network.spec).boxed()),
        (takes_checkpoints, one_node) in any::<(bool, Option<bool>)>(),
        (home, directory) in (option::of(id()), text()),
        image_updates in option::of(any::<(u16, Option<u16>)>()),
    ) -> Revision {
        let storage = StorageSpec { takes_checkpoints, ..StorageSpec::default() };
        let seconds = |count: u16| Duration::from_secs(u64::from(count) + 1);
        let image_updates =
            image_updates.map(|(interval, delay)| ImageUpdates { interval: seconds(interval), delay: delay.map(seconds) });

        let spec = StackSpec { services, networks, storage, one_node, home, directory, image_updates };
        Revision { id, meta, spec, data }
    }
}

prop_compose! {
    fn service()(spec in spec().boxed(), restarts_with in few(text()), has_default_restart: bool) -> StackService {
        StackService { spec: Arc::unwrap_or_clone(spec), has_default_restart, restarts_with }
    }
}

prop_compose! {
    pub fn stack()(
        id in id(), meta in meta(), history in few(status()), rollout in rollout(),
        replaced_policies in btree_map(text(), Just(DefaultPolicy::Audit), 0..2),
        next_ticket in option::of(1..u64::MAX),
        previous in option::of((any::<u64>(), rollout().boxed())),
        newer_images in btree_map(text(), newer_image(), 0..2),
        is_imported in any::<bool>(),
    ) -> Stack {
        let previous = previous.map(|(revision, rollout)| Box::new(PastRollout { revision, rollout }));
        Stack { id, meta, history, rollout, replaced_policies, next_ticket, previous, newer_images, is_imported }
    }
}

prop_compose! {
    fn newer_image()(replaces in text(), digest in text(), seen_at in time(), is_tried: bool) -> NewerImage {
        NewerImage { replaces, digest, seen_at, is_tried }
    }
}

prop_compose! {
    fn status()(
        (number, created_at, description) in (any::<u64>(), time(), text()),
        state in value::<wire::rollout::State, _>(),
        checkpoint in option::of(checkpoint()),
        (author, is_edit) in (text(), any::<bool>()),
        commit in option::of("[0-9a-f]{40}"),
    ) -> RevisionStatus {
        RevisionStatus { number, created_at, state, description, checkpoint, author, is_edit, commit }
    }
}

prop_compose! {
    fn rollout()(
        (number, is_rollback, fallback) in any::<(u64, bool, Option<u64>)>(),
        state in value::<wire::rollout::State, _>(),
        (started_at, cause, warnings) in (time(), option::of(failure()), few(text())),
        (grant, timeout) in (option::of(grant()), option::of((1..1000u64).prop_map(Duration::from_secs))),
        data_step in option::of(data_step()),
        steps in btree_map(text(), step(), 0..3),
        (displaced, services, networks, data) in (few(id()), few(id()), few(id()), few(id())),
    ) -> Rollout {
        let obsolete = Obsolete { services, networks, data };
        Rollout {
            number, state, started_at, is_rollback, grant, fallback, cause, data_step, steps, displaced,
            obsolete, warnings, timeout,
        }
    }
}

prop_compose! {
    fn step()(
        state in value::<wire::step::State, _>(),
        effect in value::<wire::Effect, _>(),
        (is_forced, replicas) in any::<(bool, Option<u64>)>(),
        (since, failure) in (time(), option::of(failure())),
        ended_protections in proptest::collection::btree_set(any::<String>(), 0..3),
    ) -> Step {
        Step { state, effect, is_forced, since, replicas, ended_protections, failure }
    }
}

prop_compose! {
    fn failure()(service in text(), reason in text(), task in option::of(id())) -> Failure {
        Failure { service, reason, task }
    }
}

prop_compose! {
    fn checkpoint()(copies in few(id()), taken_at in time(), expires_at in time()) -> Checkpoint {
        Checkpoint { copies, taken_at, expires_at }
    }
}

prop_compose! {
    fn data_step()(
        kind in value::<wire::data_step::Kind, _>(),
        (revision, operations, failure) in (any::<u64>(), few(id()), option::of(id())),
    ) -> DataStep {
        DataStep { kind, revision, operations, failure }
    }
}
