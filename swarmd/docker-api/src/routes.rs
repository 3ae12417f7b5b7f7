//! The table of the endpoints of Docker's API: method, path, handler, and whether a tunnel may carry the request.
//!
//! In a path, `{name}` is one segment. `{name..}` is any number of segments, because the name of an image contains slashes.
//! A test compares the table with `docs/reference/docker-api.md`.

mod route;

use proto::model::DataKind::{Config, Secret};

pub use route::{Handler, Route};

use crate::containers::{self, create, inspect, lifecycle, links, list, networking, update};
use crate::images::{archive, build, commit, push};
use crate::processes::{self, attach, exec, files, forward, stats};
use crate::system::disk_usage;
use crate::{data, events, images, logs, networks, nodes, response, services, swarm, system, tasks, volumes};

/// Each block names a kind of [`Handler`] and its arguments. The word `tunnel` after a path lets managers send the request to
/// a node.
macro_rules! routes {
    ($($kind:ident $arguments:tt { $($method:ident $path:literal $($tunnel:ident)? => $answer:expr;)* })*) => {
        #[allow(unused_variables, reason = "few handlers need all arguments")]
        static ROUTES: &[Route] = &[$($(Route {
            method: stringify!($method),
            path: $path,
            is_tunneled: routes!(@flag $($tunnel)?),
            handler: Handler::$kind(|$arguments| Box::pin(async move { $answer })),
        },)*)*];
    };
    (@flag) => { false };
    (@flag tunnel) => { true };
}

routes! {
    Swarm(daemon, engine, name, request) {
        GET    "/version"                    => system::version(daemon, engine).await;
        GET    "/info"                       => system::info(daemon, engine, request).await;
        GET    "/distribution/{name..}/json" => system::distribution(daemon, name, request).await;

        GET    "/swarm"                      => swarm::inspect(daemon).await;
        POST   "/swarm/init"                 => swarm::init(daemon, request).await;
        POST   "/swarm/join"                 => swarm::join(daemon, request).await;
        POST   "/swarm/leave"                => swarm::leave(daemon, request).await;
        POST   "/swarm/update"               => swarm::update(daemon, request).await;
        GET    "/swarm/unlockkey"            => swarm::unlock_key(daemon).await;
        POST   "/swarm/unlock"               => swarm::unlock(daemon, request).await;

        GET    "/nodes"                      => nodes::list(daemon, request).await;
        GET    "/nodes/{name}"               => nodes::inspect(daemon, name).await;
        DELETE "/nodes/{name}"               => nodes::remove(daemon, name, request).await;
        POST   "/nodes/{name}/update"        => nodes::update(daemon, name, request).await;

        GET    "/services"                   => services::list(daemon, request).await;
        POST   "/services/create"            => services::create(daemon, engine, request).await;
        GET    "/services/{name}"            => services::inspect(daemon, engine, name, request).await;
        DELETE "/services/{name}"            => services::remove(daemon, name).await;
        POST   "/services/{name}/update"     => services::update(daemon, engine, name, request).await;
        GET    "/services/{name}/logs"       => logs::of_service(daemon, name, request).await;

        GET    "/tasks"                      => tasks::list(daemon, request).await;
        GET    "/tasks/{name}"               => tasks::inspect(daemon, name).await;
        GET    "/tasks/{name}/logs"          => logs::of_task(daemon, name, request).await;

        GET    "/secrets"                    => data::of(daemon, Secret).list(&request).await;
        POST   "/secrets/create"             => data::of(daemon, Secret).create(request).await;
        GET    "/secrets/{name}"             => data::of(daemon, Secret).inspect(name).await;
        DELETE "/secrets/{name}"             => data::of(daemon, Secret).remove(name).await;
        POST   "/secrets/{name}/update"      => data::of(daemon, Secret).update(name, request).await;

        GET    "/configs"                    => data::of(daemon, Config).list(&request).await;
        POST   "/configs/create"             => data::of(daemon, Config).create(request).await;
        GET    "/configs/{name}"             => data::of(daemon, Config).inspect(name).await;
        DELETE "/configs/{name}"             => data::of(daemon, Config).remove(name).await;
        POST   "/configs/{name}/update"      => data::of(daemon, Config).update(name, request).await;

        GET    "/networks"                   => networks::list(daemon, engine, request).await;
        POST   "/networks/create"            => networks::create(daemon, &engine.networks, request).await;
        POST   "/networks/prune"             => networks::prune(daemon, &engine.networks, request).await;
        GET    "/networks/{name}"            => networks::inspect(daemon, engine, name, request).await;
        DELETE "/networks/{name}"            => networks::remove(daemon, engine, name).await;
    }

    Machine(engine, name, request) {
        GET    "/_ping"               tunnel => Ok(system::ping());
        HEAD   "/_ping"                      => Ok(system::ping());
        GET    "/events"                     => events::events(engine, &request);
        GET    "/system/df"           tunnel => disk_usage::report(engine, &request, |_| true).await;
        POST   "/auth"                       => push::login(engine, request).await;
        // Portainer lists the plugins before it offers a form for a network, a volume or a service.
        GET    "/plugins"                    => Ok(response::list([(); 0]));

        POST   "/networks/{name}/connect"    => networking::connect(engine, name, request).await;
        POST   "/networks/{name}/disconnect" => networking::disconnect(engine, name, request).await;

        GET    "/containers/json"            => list::list(engine, request).await;
        POST   "/containers/create"          => Box::pin(create::create(engine, request)).await;
        POST   "/containers/prune"           => lifecycle::prune(engine, request).await;
        DELETE "/containers/{name..}"        => lifecycle::remove_link(engine, name, request).await;
        // `docker inspect` also tries the name of an image as the name of a container.
        GET    "/containers/{name..}/json"   => inspect::inspect(engine, &links::find(engine, name)?, request).await;

        GET    "/images/json"                => images::list(engine, request).await;
        POST   "/images/create"       tunnel => images::create(engine, request).await;
        POST   "/images/prune"        tunnel => images::prune(engine, request).await;
        POST   "/images/load"                => archive::load(engine, request).await;
        GET    "/images/get"                 => archive::save(engine, &Vec::from_iter(request.parameters("names")), &request).await;
        GET    "/images/{name..}/get"        => archive::save(engine, &[name], &request).await;
        GET    "/images/{name..}/json" tunnel => images::inspect(engine, name, &request).await;
        GET    "/images/{name..}/history"    => images::history(engine, name, &request).await;
        POST   "/images/{name..}/tag"        => images::tag(engine, name, &request).await;
        POST   "/images/{name..}/push"       => push::push(engine, name, request).await;
        DELETE "/images/{name..}"            => images::remove(engine, name, request).await;
        POST   "/commit"                     => commit::commit(engine, request).await;
        POST   "/build"               tunnel => build::build(engine, request).await;
        POST   "/build/prune"                => build::prune(engine, &request).await;

        GET    "/volumes"             tunnel => volumes::list(engine, request).await;
        POST   "/volumes/create"             => volumes::create(engine, request).await;
        POST   "/volumes/prune"       tunnel => volumes::prune(engine, request).await;
        GET    "/volumes/{name}"      tunnel => volumes::inspect(engine, name).await;
        DELETE "/volumes/{name}"      tunnel => volumes::remove(engine, name, request).await;
    }

    Container(engine, container, request) {
        GET    "/containers/{name}/json"    tunnel => inspect::inspect(engine, container, request).await;
        DELETE "/containers/{name}"                => lifecycle::remove(engine, container, request).await;
        POST   "/containers/{name}/start"          => lifecycle::start(engine, container, request).await;
        POST   "/containers/{name}/stop"           => lifecycle::stop(engine, container, request).await;
        POST   "/containers/{name}/restart"        => lifecycle::restart(engine, container, request).await;
        POST   "/containers/{name}/kill"    tunnel => lifecycle::kill(engine, container, request).await;
        POST   "/containers/{name}/pause"          => lifecycle::pause(engine, container).await;
        POST   "/containers/{name}/unpause"        => lifecycle::unpause(engine, container).await;
        POST   "/containers/{name}/wait"    tunnel => lifecycle::wait(engine, container, &request);
        POST   "/containers/{name}/rename"         => lifecycle::rename(engine, container, &request).await;
        POST   "/containers/{name}/update"         => update::update(engine, container, request).await;
        GET    "/containers/{name}/logs"           => containers::logs::logs(engine, container, &request);

        POST   "/containers/{name}/attach"  tunnel => attach::attach(engine, container, request).await;
        GET    "/containers/{name}/attach/ws"      => attach::over_websocket(engine, container, request).await;
        POST   "/containers/{name}/resize"  tunnel => attach::resize(engine, container, request).await;
        POST   "/containers/{name}/exec"    tunnel => exec::create_locally(engine, container, request).await;
        POST   "/containers/{name}/forward" tunnel => forward::forward(engine, container, &request).await;
        GET    "/containers/{name}/top"     tunnel => processes::top(engine, container, &request).await;
        GET    "/containers/{name}/stats"   tunnel => stats::stats(engine, container, request).await;

        HEAD   "/containers/{name}/archive" tunnel => files::stat(engine, container, request).await;
        GET    "/containers/{name}/archive" tunnel => files::download(engine, container, request).await;
        PUT    "/containers/{name}/archive" tunnel => files::upload(engine, container, request).await;
        GET    "/containers/{name}/changes"        => files::changes(engine, container).await;
        GET    "/containers/{name}/export"         => files::export(engine, container).await;
    }

    Exec(processes, id, request) {
        GET    "/exec/{name}/json"   tunnel => exec::inspect(processes, id);
        POST   "/exec/{name}/start"  tunnel => exec::start(processes, id, request).await;
        POST   "/exec/{name}/resize" tunnel => exec::resize(processes, id, request).await;
        POST   "/exec/{name}/kill"   tunnel => exec::kill(processes, id, &request).await;
    }
}

/// Returns the most specific route that matches, and the name in the path.
pub fn find(method: &str, path: &[&str]) -> Option<(&'static Route, String)> {
    let routes = ROUTES.iter().filter(|route| route.method == method);
    let matching = routes.filter_map(|route| Some((route, route.name_in(path)?)));
    matching.min_by_key(|(route, _)| route.generality())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn route_of(request: &str) -> Option<(&'static Route, String)> {
        let (method, path) = request.split_once(' ').unwrap();
        find(method, &Vec::from_iter(path.split('/')))
    }

    #[test]
    fn the_most_specific_route_gets_the_request() {
        for (request, path, name) in [
            ("GET images/json", "/images/json", ""),
            ("GET images/json/json", "/images/{name..}/json", "json"),
            ("GET images/example.com/a/b:1/json", "/images/{name..}/json", "example.com/a/b:1"),
            ("GET containers/web/json", "/containers/{name}/json", "web"),
            ("GET containers/a/b/json", "/containers/{name..}/json", "a/b"),
            ("GET containers/web/attach/ws", "/containers/{name}/attach/ws", "web"),
            ("GET volumes/prune", "/volumes/{name}", "prune"),
        ] {
            let (route, found) = route_of(request).unwrap();
            assert_eq!((route.path, found.as_str()), (path, name), "{request}");
        }
        assert!(route_of("GET nodes/a/b").is_none() && route_of("PUT volumes/a").is_none());
    }

    #[test]
    fn tunnels_carry_only_these_requests() {
        let tunneled = ROUTES.iter().filter(|route| route.is_tunneled);
        let tunneled = BTreeSet::from_iter(tunneled.map(|route| format!("{} {}", route.method, route.path)));
        let expected = "GET /_ping, GET /system/df, \
            POST /images/create, POST /images/prune, GET /images/{name..}/json, POST /build, \
            GET /volumes, POST /volumes/prune, GET /volumes/*, DELETE /volumes/*, \
            GET /containers/*/json, GET /containers/*/top, GET /containers/*/stats, GET /containers/*/archive, \
            HEAD /containers/*/archive, PUT /containers/*/archive, POST /containers/*/attach, POST /containers/*/resize, \
            POST /containers/*/kill, POST /containers/*/wait, POST /containers/*/exec, POST /containers/*/forward, \
            GET /exec/*/json, POST /exec/*/start, POST /exec/*/resize, POST /exec/*/kill";
        assert_eq!(tunneled, expected.split(", ").map(|route| route.replace('*', "{name}")).collect());
    }

    #[test]
    fn the_manual_lists_exactly_these_endpoints() {
        let page = include_str!("../../../docs/reference/docker-api.md");
        let mut listed = BTreeSet::new();
        for row in page.lines().map(|line| Vec::from_iter(line.split('|').map(str::trim))) {
            let ["", methods, paths, notes, ..] = row[..] else { continue };
            let is_refusal = ["501.", "501,", "501;"].iter().any(|start| notes.starts_with(start));
            if !paths.starts_with("`/") || is_refusal {
                continue;
            }
            for path in paths.split(", ").filter_map(|path| path.trim_matches('`').split('?').next()) {
                listed.extend(methods.split(", ").map(|method| (method, path.replace("{id}", "{name}"))));
            }
        }
        let served = ROUTES.iter().map(|route| (route.method, route.path.replace("..", "")));
        assert_eq!(
            Vec::from_iter(listed.symmetric_difference(&served.collect())),
            Vec::<&(&str, String)>::new()
        );
    }
}
