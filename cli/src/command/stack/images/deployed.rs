//! The images that the services of a stack run now.

use std::collections::BTreeMap;

use anyhow::Result;
use proto::model::{ImageReference, Registry, STACK_LABEL, Service, SwarmImage};
use proto::wire::list_services_request::Filters;
use swarm_client::Object as _;
use tokio::task::JoinSet;

use crate::client::{Client, explain, resolve};

pub struct Deployed {
    pub stack: String,
    /// By their names.
    services: BTreeMap<String, Service>,
}

impl Deployed {
    pub async fn read(client: &Client, stack: &str) -> Result<Self> {
        let filters = Filters { labels: [(STACK_LABEL.into(), stack.into())].into(), ..Filters::default() };
        let services = Service::request_list(client.control(), filters).await.map_err(explain)?;
        Ok(Self::new(stack, resolve::readable(Service::KIND, services)))
    }

    pub fn new(stack: &str, services: Vec<Service>) -> Self {
        let services = services.into_iter().map(|it| (it.name().to_owned(), it)).collect();
        Self { stack: stack.into(), services }
    }

    /// Reads on another thread, so that the caller can translate the project meanwhile.
    pub fn start_reading(client: &Client, stack: &str) -> impl Future<Output = Result<Self>> + use<> {
        let client = client.clone();
        let stack = stack.to_owned();
        let mut reading = JoinSet::new();
        reading.spawn(async move { Self::read(&client, &stack).await });

        async move { reading.join_next().await.expect("a task was spawned")? }
    }

    pub fn service(&self, name: &str) -> Option<&Service> {
        self.services.get(name)
    }

    /// `reference` has a digest.
    pub fn runs(&self, reference: &str) -> bool {
        self.services.values().any(|service| image_of(service) == reference)
    }

    /// Returns whether every deployed service among `names` runs `reference`, and false if none is deployed.
    pub fn all_run(&self, names: &[String], reference: &str) -> bool {
        let services = Vec::from_iter(names.iter().filter_map(|name| self.service(name)));
        !services.is_empty() && services.iter().all(|service| image_of(service) == reference)
    }

    /// Returns the service `name` if it runs a version of `image`.
    pub fn user_of(&self, name: &str, image: &str) -> Option<&Service> {
        let uploaded = || SwarmImage::name_in_stack(&self.stack, image);
        self.service(name).filter(|service| {
            is_version_of(image_of(service), image) || is_version_of(image_of(service), &uploaded())
        })
    }

    /// Returns the login that the service keeps if it gets this image.
    pub fn login(&self, name: &str, image: &str) -> Option<&str> {
        let container = &self.service(name)?.spec.task.container;
        let is_same_registry = Registry::of_image(&container.image) == Registry::of_image(image);
        container.registry_auth.as_ref().filter(|_| is_same_registry).map(|login| login.expose().as_str())
    }
}

pub fn image_of(service: &Service) -> &str {
    &service.spec.task.container.image
}

/// Returns whether `reference` is the tag `image`, with or without a digest.
pub fn is_version_of(reference: &str, image: &str) -> bool {
    let tag = |text: &str| {
        let reference = text.parse::<ImageReference>().ok()?;
        reference.tag.is_some().then(|| reference.with_tag())
    };
    !image.contains('@') && tag(image).is_some() && tag(reference) == tag(image)
}
