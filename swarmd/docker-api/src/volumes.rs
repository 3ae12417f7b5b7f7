//! Lists, creates and removes volumes.

use docker_json::answer::{common, volume as json};
use docker_json::non_empty;
use docker_json::read::Object;
use engine::Engine;
use engine::volume::{self, Pruned, Volume, VolumeSpec};
use http::StatusCode;
use swarm_client::Filters;

use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer};
use crate::version::Version;

/// From this version on, a prune keeps named volumes unless it has the filter `all`.
const PRUNES_ONLY_ANONYMOUS: Version = Version(1, 42);

pub async fn inspect(engine: &Engine, name: &str) -> Answer {
    Ok(response::json(&describe(&engine.volumes.inspect(name).await?)))
}

/// The volumes in `GET /system/df`.
pub async fn disk_usage(engine: &Engine) -> Result<Vec<json::Volume>, Error> {
    let volumes = engine.volumes.list().await?.0;
    let (needed, mut described) = (engine.volumes.needed_by_services(&volumes).await, Vec::new());
    for volume in volumes {
        let users = engine.volumes.users(&volume.name).len().max(needed.contains(&volume.name).into());
        let size = engine.volumes.size_bytes(&volume).await.map_or(-1, u64::cast_signed);
        described.push(json::Volume {
            usage_data: Some(json::UsageData { size, ref_count: users }),
            ..describe(&volume)
        });
    }
    Ok(described)
}

pub async fn list(engine: &Engine, request: Request) -> Answer {
    let filters = Filters::parse(request.parameter("filters"), &["dangling", "driver", "label", "name"])?;
    let dangling = filters.switch("dangling")?;
    let names = filters.names()?;
    let (volumes, warnings) = engine.volumes.list().await?;
    let needed = match dangling {
        Some(_) => engine.volumes.needed_by_services(&volumes).await,
        None => Default::default(),
    };
    let is_dangling = |name: &String| engine.volumes.users(name).is_empty() && !needed.contains(name);
    let listed = volumes.iter().filter(|volume| {
        names.is_match(&volume.name)
            && filters.any("driver", |driver| driver == volume.driver)
            && filters.has_labels("label", &volume.labels)
            && dangling.is_none_or(|dangling| dangling == is_dangling(&volume.name))
    });
    Ok(response::json(&json::List { volumes: listed.map(describe).collect(), warnings }))
}

pub async fn create(engine: &Engine, mut request: Request) -> Answer {
    let body = request.json().await?;
    let json = Object::new(&body)?;
    json.refuse(&["ClusterVolumeSpec"])?;
    let spec = VolumeSpec {
        name: json.optional::<String>("Name")?.filter(|name| !name.is_empty()),
        driver: json.get("Driver")?,
        options: json.get("DriverOpts")?,
        labels: json.get("Labels")?,
    };
    Ok(response::created(&describe(&engine.volumes.create(spec, None).await?)))
}

pub async fn remove(engine: &Engine, name: &str, request: Request) -> Answer {
    // Docker has no such parameter. Its `force` does not remove a volume that is in use, and scripts rely on that.
    let removed = match request.flag("discard") {
        true => engine.volumes.discard(name).await,
        false => engine.volumes.remove(name).await,
    };
    match removed {
        Err(volume::Error::NotFound { .. }) if request.flag("force") => {}
        Err(error @ (volume::Error::Driver { .. } | volume::Error::Plugin { .. }))
            if request.flag("force") =>
        {
            engine.volumes.forget(name).await.map_err(|_| error)?;
        }
        removed => removed?,
    }
    Ok(response::empty(StatusCode::NO_CONTENT))
}

pub async fn prune(engine: &Engine, request: Request) -> Answer {
    let filters = Filters::parse(request.parameter("filters"), &["all", "label", "label!"])?;
    let all = filters.switch("all")?.unwrap_or(request.api_version < PRUNES_ONLY_ANONYMOUS);
    let chosen = |volume: &Volume| (all || volume.is_anonymous) && filters.has_prune_labels(&volume.labels);
    let Pruned { removed, reclaimed_bytes, unanswered } = engine.volumes.prune(chosen).await?;
    let mut answer = common::Pruned {
        volumes: Some(removed),
        space_reclaimed: Some(reclaimed_bytes),
        ..Default::default()
    };
    if let Some(reason) = unanswered {
        tracing::warn!(%reason, "a prune keeps all volumes with a name");
        answer.warnings.push(format!("all volumes with a name stay: {reason}"));
    }
    Ok(response::json(&answer))
}

fn describe(volume: &Volume) -> json::Volume {
    json::Volume {
        name: volume.name.clone(),
        driver: volume.driver.clone(),
        mountpoint: volume.mountpoint.to_string_lossy().into(),
        created_at: humantime::format_rfc3339_seconds(volume.created).to_string(),
        labels: non_empty(volume.labels.clone()),
        options: non_empty(volume.options.clone()),
        scope: if volume.is_global { "global" } else { "local" }.into(),
        status: volume.status.is_object().then(|| volume.status.clone()),
        usage_data: None,
    }
}

impl From<volume::Error> for Error {
    fn from(error: volume::Error) -> Self {
        use volume::Error::*;
        let status = match error {
            NotFound { .. } => StatusCode::NOT_FOUND,
            // With 404 a client that creates a container would look for a missing image.
            Name { .. } | Option { .. } | Driver { .. } => StatusCode::BAD_REQUEST,
            OtherOptions { .. } | OtherDriver { .. } | InUse { .. } | Mounted { .. } => StatusCode::CONFLICT,
            Needed { .. } | Copied { .. } | MayBeNeeded { .. } | Lost { .. } => StatusCode::CONFLICT,
            Interrupted => StatusCode::SERVICE_UNAVAILABLE,
            Mount { .. } | Plugin { .. } | Io { .. } => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(status, proto::with_causes(&error))
    }
}
