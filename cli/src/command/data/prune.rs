//! `secret prune` and `config prune`: remove those that no service uses.

use std::collections::BTreeSet;

use anyhow::Result;
use futures_util::{StreamExt as _, stream};
use proto::backup::ListRequest;
use proto::model::{DataKind, Route, Service};

use super::control;
use crate::client::Client;
use crate::client::resolve::{self, Named as _};
use crate::command::prune::{Prune, print_deleted};

const FILTERS: [&str; 3] = ["label", "label!", "until"];
/// The managers commit removals that come at the same time together.
const PARALLELISM: usize = 16;

pub async fn run(options: &Prune, client: &Client, kind: DataKind) -> Result<()> {
    let conditions = options.conditions(&FILTERS)?;
    let (until, objects) = (conditions.until()?, format!("{}s", kind.name()));
    options.confirm(&objects, &format!("all {objects} that no service uses"))?;
    let mut unused = control::list(client, kind, vec![], vec![]).await?;
    let services = Service::list(client, vec![], vec![]).await?;
    // A service with an earlier version has the same name.
    let references = services.iter().flat_map(|service| &service.spec.task.container.data_references);
    let mut used = BTreeSet::from_iter(references.filter(|it| it.kind == kind).map(|it| it.name.as_str()));
    let of_routes = services.iter().flat_map(|service| &service.spec.routes).flat_map(Route::data_names);
    used.extend(of_routes.filter(|(of, _)| *of == kind).map(|(_, name)| name));

    let cluster = resolve::cluster(client).await;
    // Earlier managers have no targets, and a stack's token sees neither them nor their secrets.
    let targets =
        client.backups().list_targets(ListRequest::default()).await.map(|it| it.into_inner().targets);
    if kind == DataKind::Secret {
        used.extend(targets.iter().flatten().map(|target| target.secret.as_str()));
        used.extend(cluster.iter().filter_map(|cluster| cluster.spec.proxy.default_certificate.as_deref()));
        used.extend(cluster.iter().flat_map(|cluster| cluster.spec.acme.secrets()));
    }

    unused.retain(|object| {
        !used.contains(object.name())
            && conditions.has_prune_labels(&object.spec.annotations.labels)
            && until.is_none_or(|until| object.meta.created_at < until)
    });
    unused.sort_by(|a, b| a.name().cmp(b.name()));
    let removals = stream::iter(&unused).map(|object| control::remove(client, object)).buffered(PARALLELISM);
    let results: Vec<_> = removals.collect().await;
    let (mut removed, mut failures) = (Vec::new(), Vec::new());
    for (object, result) in unused.iter().zip(results) {
        match result {
            Ok(()) => removed.push(object.name().to_owned()),
            Err(error) => failures.push(format!("{}: {error:#}", object.name())),
        }
    }
    print_deleted(&docker_json::capitalized(&objects), &removed)?;
    resolve::fail_with(&failures)
}
