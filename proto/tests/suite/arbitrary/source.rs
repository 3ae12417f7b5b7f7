use std::time::Duration;

use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use proto::model::*;
use proto::source::Forge;

use super::part::{few, id, meta, text, time};

prop_compose! {
    pub fn source()(
        (id, meta, aligned_at, is_of_admin) in (id(), meta(), time(), any::<bool>()),
        spec in spec().boxed(),
        request in option::of(request()),
        last_sync in option::of(sync()),
        failure in option::of(failure()),
        (fault, forge_error) in (option::of(word()), option::of(word())),
    ) -> Source {
        Source { id, meta, spec, is_of_admin, aligned_at, request, last_sync, failure, fault, forge_error }
    }
}

/// On the wire, an empty text means `None`.
fn word() -> impl Strategy<Value = String> {
    "[a-z]{1,8}"
}

prop_compose! {
    fn spec()(
        (url, host_keys, ca_pem, path) in (word(), text(), text(), text()),
        reference in prop_oneof![
            Just(GitReference::DefaultBranch),
            word().prop_map(GitReference::Branch),
            word().prop_map(GitReference::Tag),
        ],
        (files, env_files, profiles) in (few(text()), few(text()), few(text())),
        [credential, sops_key, registry, webhook, token, build_node, forge_url] in
            proptest::array::uniform7(option::of(word())),
        [interval, timeout] in proptest::array::uniform2((1..100_000_u64).prop_map(Duration::from_secs)),
        forge in select(&Forge::ALL[..]),
    ) -> SourceSpec {
        let secrets = SourceSecrets { credential, sops_key, registry, webhook, forge: token };
        SourceSpec {
            url, reference, host_keys, ca_pem, path, files, env_files, profiles, secrets, interval, timeout, build_node,
            forge, forge_url,
        }
    }
}

prop_compose! {
    fn request()(
        number: u64, seen_commit in option::of(word()), failures: u32, retry_at in option::of(time()),
        overwritten in few(text()), left_data in few(text()),
    ) -> SyncRequest {
        SyncRequest { number, seen_commit, overwritten, left_data, failures, retry_at }
    }
}

prop_compose! {
    fn sync()(
        request: u64, commit in word(), since in time(), output in text(), is_reported: bool,
        rollout in option::of(1..u64::MAX),
        state in select(&[SyncState::RollingOut, SyncState::Deployed, SyncState::Failed][..]),
    ) -> GitSync {
        GitSync { request, commit, state, since, rollout, output, is_reported }
    }
}

prop_compose! {
    fn failure()(commit in word(), reason in text(), count: u32) -> FailedCommit {
        FailedCommit { commit, reason, count }
    }
}
