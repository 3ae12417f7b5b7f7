//! Images, and the messages of their transfers and builds.

use serde::Deserialize;
use serde_json::{Value, json};

use super::common::{Failure, Map};

answers! {
    /// An image in a list. A number that was not computed is -1.
    #[derive(Deserialize)]
    pub struct Summary {
        id: String = "Id",
        parent_id: String = "ParentId",
        repo_tags: Vec<String> = "RepoTags",
        repo_digests: Vec<String> = "RepoDigests",
        /// In seconds since 1970.
        created: u64 = "Created",
        size: u64 = "Size",
        virtual_size: u64 = "VirtualSize",
        shared_size: i64 = "SharedSize",
        labels: Map = "Labels",
        containers: i64 = "Containers",
    }

    #[derive(Deserialize)]
    pub struct Image {
        id: String = "Id",
        repo_tags: Vec<String> = "RepoTags",
        repo_digests: Vec<String> = "RepoDigests",
        parent: String = "Parent",
        comment: String = "Comment",
        created: String = "Created" omitempty,
        docker_version: String = "DockerVersion",
        author: String = "Author",
        /// The image's settings, on top of [`empty_config`].
        config: Value = "Config",
        architecture: String = "Architecture",
        variant: String = "Variant" omitempty,
        os: String = "Os",
        os_version: String = "OsVersion" omitempty,
        size: u64 = "Size",
        virtual_size: u64 = "VirtualSize",
        root_fs: RootFs = "RootFS",
        metadata: Metadata = "Metadata",
        descriptor: Option<IndexDescriptor> = "Descriptor" omitempty,
    }

    #[derive(Deserialize)]
    pub struct RootFs {
        kind: String = "Type",
        layers: Vec<String> = "Layers",
    }

    #[derive(Deserialize)]
    pub struct Metadata {
        last_tag_time: String = "LastTagTime",
    }

    /// One step of an image's history.
    pub struct Step {
        id: String = "Id",
        tags: Option<Vec<String>> = "Tags",
        created: u64 = "Created",
        created_by: String = "CreatedBy",
        comment: String = "Comment",
        size: u64 = "Size",
    }

    /// An image in its registry.
    pub struct Distribution {
        descriptor: Descriptor = "Descriptor",
        platforms: Vec<Platform> = "Platforms",
    }

    pub struct Descriptor {
        digest: String = "digest",
    }

    /// The index of an image, or its manifest if it has no index.
    #[derive(Deserialize)]
    pub struct IndexDescriptor {
        media_type: String = "mediaType",
        digest: String = "digest",
        size: u64 = "size",
    }

    /// The manifest of the variant that a container runs.
    #[derive(Deserialize)]
    pub struct ManifestDescriptor {
        media_type: String = "mediaType",
        digest: String = "digest",
        size: u64 = "size",
        platform: Platform = "platform",
    }

    #[derive(Deserialize)]
    pub struct Platform {
        architecture: String = "architecture",
        os: String = "os",
        variant: String = "variant" omitempty,
    }

    pub struct Login {
        status: String = "Status",
        identity_token: String = "IdentityToken",
    }

    /// One line of the stream that answers a pull, a push, a load or a build.
    #[derive(Deserialize)]
    pub struct Message {
        stream: String = "stream" omitempty,
        status: String = "status" omitempty,
        /// The layer or the tag that `status` is about.
        id: String = "id" omitempty,
        progress_detail: Option<Progress> = "progressDetail" omitempty,
        aux: Option<Outcome> = "aux" omitempty,
        error: String = "error" omitempty,
        error_detail: Option<Failure> = "errorDetail" omitempty,
    }

    /// In bytes.
    #[derive(Deserialize)]
    pub struct Progress {
        current: Option<u64> = "current" omitempty,
        total: Option<u64> = "total" omitempty,
    }

    /// The result of a build or a push, for programs.
    #[derive(Deserialize)]
    pub struct Outcome {
        id: String = "ID" omitempty,
        tag: String = "Tag" omitempty,
        digest: String = "Digest" omitempty,
        size: usize = "Size" omitempty,
    }
}

/// The fields that `Config` has even if the image does not set them.
pub fn empty_config() -> Value {
    json!({
        "Cmd": null, "Entrypoint": null, "Env": null, "Labels": null, "OnBuild": null, "Volumes": null,
        "User": "", "WorkingDir": "",
    })
}

impl Message {
    pub fn status(status: String) -> Self {
        Self { status, ..Self::default() }
    }

    /// A line of a build's output.
    pub fn line(line: &str) -> Self {
        Self { stream: format!("{line}\n"), ..Self::default() }
    }

    pub fn error(message: String) -> Self {
        Self { error: message.clone(), error_detail: Some(Failure { message }), ..Self::default() }
    }
}
