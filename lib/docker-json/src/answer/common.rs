//! The parts that several answers share, and the answers that all kinds of objects have.

use std::collections::BTreeMap;

use serde::Deserialize;

/// Labels, options and other maps whose keys the user chooses.
pub type Map = BTreeMap<String, String>;

answers! {
    /// `{}`, for modes without settings and for the values of sets.
    #[derive(Deserialize)]
    pub struct Empty {}

    /// The fields that follow the id in each object of the swarm.
    pub struct Meta {
        version: Version = "Version",
        created_at: String = "CreatedAt",
        updated_at: String = "UpdatedAt",
    }

    pub struct Version {
        index: u64 = "Index",
    }

    pub struct Annotations {
        name: String = "Name",
        labels: Map = "Labels",
    }

    pub struct Driver {
        name: String = "Name" omitempty,
        options: Map = "Options" omitempty,
    }

    /// Exactly one of the fields is present.
    pub struct GenericResource {
        named: Option<NamedResource> = "NamedResourceSpec" omitempty,
        discrete: Option<DiscreteResource> = "DiscreteResourceSpec" omitempty,
    }

    pub struct NamedResource {
        kind: String = "Kind",
        value: String = "Value",
    }

    pub struct DiscreteResource {
        kind: String = "Kind",
        value: u64 = "Value",
    }

    pub struct Platform {
        architecture: String = "Architecture",
        os: String = "OS",
    }

    pub struct Ulimit {
        name: String = "Name",
        soft: i64 = "Soft",
        hard: i64 = "Hard",
    }

    /// The state of a health check.
    #[derive(Deserialize)]
    pub struct Health {
        status: String = "Status",
        failing_streak: u32 = "FailingStreak",
        log: Vec<Probe> = "Log",
    }

    #[derive(Deserialize)]
    pub struct Probe {
        start: String = "Start",
        end: String = "End",
        exit_code: i64 = "ExitCode",
        output: String = "Output",
    }

    /// The answer to the creation of an exec or an image.
    #[derive(Deserialize)]
    pub struct Created {
        id: String = "Id",
    }

    /// The answer to an update of a service or a container.
    pub struct Updated {
        warnings: Vec<String> = "Warnings",
    }

    /// One of the lists is present.
    #[derive(Deserialize)]
    pub struct Pruned {
        containers: Option<Vec<String>> = "ContainersDeleted" omitempty,
        images: Option<Vec<Removal>> = "ImagesDeleted" omitempty,
        networks: Option<Vec<String>> = "NetworksDeleted" omitempty,
        volumes: Option<Vec<String>> = "VolumesDeleted" omitempty,
        caches: Option<Vec<String>> = "CachesDeleted" omitempty,
        space_reclaimed: Option<u64> = "SpaceReclaimed" omitempty,
        /// Docker has no such field.
        warnings: Vec<String> = "Warnings" omitempty,
    }

    /// The removal of an image's name, or of the image.
    #[derive(Deserialize)]
    pub struct Removal {
        untagged: String = "Untagged" omitempty,
        deleted: String = "Deleted" omitempty,
    }

    /// The body of an answer with the status of an error.
    #[derive(Deserialize)]
    pub struct Failure {
        message: String = "message",
    }
}
