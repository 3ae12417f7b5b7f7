//! Serves the calls that set, list, sync and remove sources, and the deploy of a pasted file.

use std::sync::Arc;

use proto::capabilities::Capability;
use proto::model::{AccessRole, Meta, Source, SourceSpec, SyncRequest, short_commit};
use proto::source::{
    self as wire, DeployFileRequest, DeployFileResponse, FollowRequest, FollowResponse, ListRequest,
    ListResponse, SourceStatus, StackRequest, SyncStackRequest, UnfollowResponse, sources_server,
};
use raft_store::{Store, Tables, Transaction};
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

use super::checks::Checks;
use super::job::{Jobs, Order, Outcome};
use super::ticket::Ticket;
use super::{cleartext, repository, settings, sources, turn, wording};
use crate::error::{Error, status};
use crate::features::stacks;
use crate::infra::audit::Audit;
use crate::infra::caller::{self, Delegate};
use crate::rules::edit::data_guard;
use crate::rules::{capabilities, validate};

/// Each job holds its project in memory.
const MAX_JOBS: usize = 2;

pub struct Sources {
    store: Store,
    jobs: Jobs,
    checks: Arc<Checks>,
    audit: Audit,
    permits: Semaphore,
}

impl Sources {
    pub const fn new(store: Store, jobs: Jobs, checks: Arc<Checks>, audit: Audit) -> Self {
        Self { store, jobs, checks, audit, permits: Semaphore::const_new(MAX_JOBS) }
    }

    /// Returns the commit that the job has fetched, and its outcome.
    async fn run_job(
        &self,
        order: &Order,
        delegate: Delegate,
        ticket: Option<Ticket>,
    ) -> Result<(String, Outcome), Error> {
        let _permit = self.permits.acquire().await;
        let job = self.jobs.start(order).await.map_err(|failure| Error::Precondition(failure.reason))?;
        Ok((job.commit.clone(), Box::pin(job.deploy(delegate, ticket)).await))
    }

    async fn plan(&self, mut order: Order, ticket: Ticket) -> Result<FollowResponse, Error> {
        order.job.dry_run = true;
        let delegate = sources::delegate(&order.job.stack);
        let (commit, Outcome { output, error }) = self.run_job(&order, delegate, Some(ticket)).await?;

        if let Some(error) = error {
            let reason = format!("commit {}: {}", short_commit(&commit), wording::for_source(&error));
            return Err(Error::Precondition(reason));
        }
        Ok(FollowResponse { commit, plan: output, ..FollowResponse::default() })
    }

    /// Any manager would do.
    fn webhook_url(&self, stack: &str) -> Option<String> {
        let listen = self.store.view().dashboard()?.listen;
        let manager = self.store.membership().members().into_iter().next()?;
        let (host, _) = manager.addr.rsplit_once(':')?;
        (!listen.ip().is_loopback()).then(|| format!("https://{host}:{}/hooks/{stack}", listen.port()))
    }

    async fn catch_up(&self) -> Result<(), Status> {
        self.store.linearize().await.map(drop).map_err(|error| Status::unavailable(error.to_string()))
    }
}

#[compile_once::async_trait]
impl sources_server::Sources for Sources {
    async fn follow(&self, request: Request<FollowRequest>) -> Result<Response<FollowResponse>, Status> {
        let actor = caller::actor(&request);
        let is_of_admin = caller::grant(&request).role == AccessRole::Admin;
        let FollowRequest { stack, spec, dry_run, force, left_data, allow_http } = request.into_inner();
        data_guard::check_names(&left_data)?;
        validate::stack_name(&stack)?;
        let spec = settings::read(spec.unwrap_or_default())?;

        // No secret is read, let alone sent to the server, before the client has proved its right to it.
        self.catch_up().await?;
        let mut trial = Transaction::trial_on(self.store.view(), self.store.clock().now());
        store_source(&mut trial, &stack, &spec, is_of_admin, &left_data)?;
        actor.review(&mut trial).map_err(Error::Denied)?;
        let warnings = settings::check_references(trial.base(), &stack, &spec)?;

        let stored = trial.base().sources().by_stack(&stack);
        if !allow_http {
            cleartext::check(trial.base(), &spec, stored.map(|source| &source.spec))?;
        }

        // A bad commit must not keep anybody from replacing a credential.
        let mut response = if !dry_run && stored.is_some_and(|it| deploys_alike(&it.spec, &spec)) {
            let newest = repository::open(trial.base(), &spec)?.newest_commit().await;
            let commit = newest.map_err(|error| Error::Precondition(error.explain(&spec)))?;
            FollowResponse { commit, ..FollowResponse::default() }
        } else {
            let is_same_project =
                stored.is_some_and(|it| (&it.spec.url, &it.spec.path) == (&spec.url, &spec.path));
            let ticket = if dry_run || force || is_same_project { Ticket::Plan } else { Ticket::Takeover };
            let mut order = Order::of_source(trial.base(), &stack, &spec)?;
            order.job.left_data.clone_from(&left_data);
            self.plan(order, ticket).await?
        };
        response.warnings = warnings;
        if !left_data.is_empty() && !dry_run && stored.is_some_and(|it| deploys_alike(&it.spec, &spec)) {
            let warning = format!(
                "these settings deploy nothing: give --leave-data to \"swarmctl stack sync {stack}\""
            );
            response.warnings.push(warning);
        }
        response.webhook_url =
            spec.secrets.webhook.as_ref().and_then(|_| self.webhook_url(&stack)).unwrap_or_default();

        if !dry_run {
            let stored = self.store.update(&actor, |tx| {
                settings::check_references(tx, &stack, &spec)?;
                store_source(tx, &stack, &spec, is_of_admin, &left_data)
            });
            response.status = Some(stored.await.map_err(status)?);
            self.checks.enqueue_first(&stack.into());
        }
        Ok(Response::new(response))
    }

    async fn list(&self, request: Request<ListRequest>) -> Result<Response<ListResponse>, Status> {
        let view = self.store.view();
        let grant = caller::grant(&request);
        let stack = &request.get_ref().stack;

        let is_listed = |source: &&Arc<Source>| {
            grant.covers(Some(source.stack())) && (stack.is_empty() || stack == source.stack())
        };
        let sources = view.sources().iter().filter(is_listed).map(|source| describe(&view, source));
        Ok(Response::new(ListResponse { sources: sources.collect() }))
    }

    async fn sync(&self, request: Request<SyncStackRequest>) -> Result<Response<SourceStatus>, Status> {
        let actor = caller::actor(&request);
        let SyncStackRequest { stack, overwritten, left_data } = request.into_inner();
        data_guard::check_names(&left_data)?;
        settings::check_overwritten(&overwritten)?;
        self.catch_up().await?;

        let requested = self.store.update(&actor, |tx| {
            let request =
                SyncRequest { overwritten: overwritten.clone(), ..request_by_hand(tx, &left_data)? };
            let source = Source { request: Some(request), ..find(tx, &stack)? };
            tx.update(source.clone());
            Ok(describe(tx, &source))
        });
        requested.await.map(Response::new).map_err(status)
    }

    async fn plan_sync(
        &self,
        request: Request<SyncStackRequest>,
    ) -> Result<Response<FollowResponse>, Status> {
        let SyncStackRequest { stack, overwritten, left_data } = request.into_inner();
        data_guard::check_names(&left_data)?;
        settings::check_overwritten(&overwritten)?;
        self.catch_up().await?;

        let source = find(&self.store.view(), &stack)?;
        let mut order = Order::of_source(&self.store.view(), &stack, &source.spec)?;
        order.job.overwritten = overwritten;
        order.job.left_data = left_data;
        Ok(Response::new(self.plan(order, Ticket::Plan).await?))
    }

    async fn unfollow(&self, request: Request<StackRequest>) -> Result<Response<UnfollowResponse>, Status> {
        let actor = caller::actor(&request);
        self.catch_up().await?;

        let removed = self.store.update(&actor, |tx| {
            let source = find(tx, &request.get_ref().stack)?;
            tx.remove(&source.id);
            Ok(UnfollowResponse {})
        });
        removed.await.map(Response::new).map_err(status)
    }

    async fn deploy_file(
        &self,
        request: Request<DeployFileRequest>,
    ) -> Result<Response<DeployFileResponse>, Status> {
        let who = self.audit.attempt(request.extensions(), "").who;
        let delegate = Delegate::new(who, caller::grant(&request));
        let DeployFileRequest { stack, dry_run, compose_file, env_file } = request.into_inner();
        validate::stack_name(&stack)?;

        let order =
            Order::of_files(wire::Job { stack, dry_run, compose_file, env_file, ..wire::Job::default() });
        match self.run_job(&order, delegate, None).await? {
            (_, Outcome { error: Some(error), .. }) => Err(Error::Precondition(error).into()),
            (_, Outcome { output, .. }) => Ok(Response::new(DeployFileResponse { output })),
        }
    }
}

/// Returns whether both specs turn a commit into the same deploy.
fn deploys_alike(old: &SourceSpec, new: &SourceSpec) -> bool {
    (&old.url, &old.reference, &old.path) == (&new.url, &new.reference, &new.path)
        && (&old.files, &old.env_files, &old.profiles) == (&new.files, &new.env_files, &new.profiles)
        && (&old.secrets.sops_key, &old.secrets.registry) == (&new.secrets.sops_key, &new.secrets.registry)
        && old.build_node == new.build_node
}

/// A new source deploys at once. So does one that now deploys something else, unless that would undo a change by hand.
fn store_source(
    tx: &mut Transaction,
    stack: &str,
    spec: &SourceSpec,
    is_of_admin: bool,
    left_data: &[String],
) -> Result<SourceStatus, Error> {
    capabilities::check(tx, Capability::Delivery)?;
    let request = Some(request_by_hand(tx, left_data)?);
    let spec = spec.clone();

    let source = match tx.sources().by_stack(stack).cloned() {
        Some(stored) => {
            let request = if deploys_alike(&stored.spec, &spec) {
                stored.request.clone()
            } else {
                request.filter(|_| stacks::differences_from_git(tx, &stored).is_empty())
            };
            let source = Source {
                spec,
                is_of_admin,
                request,
                fault: None,
                forge_error: None,
                ..Source::clone(&stored)
            };
            tx.update(source.clone());
            source
        }
        None => {
            let source = Source {
                id: stack.into(),
                meta: Meta::default(),
                spec,
                is_of_admin,
                aligned_at: tx.now(),
                request,
                last_sync: None,
                failure: None,
                fault: None,
                forge_error: None,
            };
            tx.create(source.clone());
            source
        }
    };
    Ok(describe(tx, &source))
}

fn request_by_hand(tables: &Tables, left_data: &[String]) -> Result<SyncRequest, Error> {
    if !left_data.is_empty() {
        capabilities::check(tables, Capability::SafeData)?;
    }
    Ok(SyncRequest { left_data: left_data.to_vec(), ..sources::new_request(tables, None) })
}

fn find(tables: &Tables, stack: &str) -> Result<Source, Error> {
    let source =
        tables.sources().by_stack(stack).ok_or_else(|| Error::not_found("the source of stack", stack))?;
    Ok(Source::clone(source))
}

fn describe(tables: &Tables, source: &Source) -> SourceStatus {
    let differences = stacks::differences_from_git(tables, source);

    let waiting = source.request.as_ref().and_then(|_| turn::obstacle(tables, source)).map(|obstacle| {
        format!("the newest commit waits for {obstacle}; if that hangs, \"swarmctl stack rollback --force\" ends it")
    });

    let (state, reason) = match (&source.fault, &source.failure) {
        (Some(fault), _) => ("unreadable", fault.clone()),
        _ if source.is_busy() => ("deploying", waiting.unwrap_or_default()),
        _ if !differences.is_empty() => {
            ("differs", format!("commits wait, because of changes by hand: {}", differences.join("; ")))
        }
        (_, Some(failure)) => {
            ("failed", format!("commit {}: {}", short_commit(&failure.commit), failure.reason))
        }
        (None, None) => ("deployed", String::new()),
    };
    SourceStatus {
        source: Some(source.into()),
        state: state.into(),
        reason,
        differences,
        deployed_commit: stacks::deployed_commit(tables, source.stack()).unwrap_or_default().into(),
    }
}
