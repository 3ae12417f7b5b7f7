//! The settings of the test, each with its spellings and with a service of its own.

use serde_json::{Value, json};

use self::Kind::{Autoscaled, Idle, Job, Port, Volume};

pub struct Row {
    /// The name of the setting, and of its service.
    pub name: &'static str,
    pub kind: Kind,
    /// The value in the state [`State::Set`].
    pub value: &'static str,
    /// The name of the change in a deploy's plan and in the audit log.
    pub change: &'static str,
    /// Its loss gets a warning.
    pub is_protection: bool,
    /// The flags that end a protection which deploys and rollbacks keep.
    pub ended_by: Option<&'static str>,
    /// `None`: `--<name>=<value>`.
    flags: Option<&'static str>,
}

/// What a setting needs of its service. Only those that scale themselves run tasks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Idle,
    Job,
    Autoscaled,
    /// The setting belongs to a port, so it has no label.
    Port,
    /// The setting is the affinity of the volume `data`, and reaches the swarm as a label of its mount.
    Volume,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The setting is absent, or has the value in [`Kind::basics`].
    Basic,
    Set,
}

#[derive(Clone, Copy, Debug)]
pub enum Spelling {
    Section,
    Labels,
}

pub const ROWS: &[Row] = &[
    row("schedule", Job, "0 4 29 2 *", "schedule"),
    row("schedule-timezone", Job, "Europe/Berlin", "schedule"),
    row("schedule-overlap", Job, "queue", "schedule"),
    row("schedule-missed", Job, "skip", "schedule"),
    row("timeout", Job, "5m", "timeout"),
    row("rebalance", Idle, "on-join", "rebalance"),
    row("at-most-one", Idle, "true", "at-most-one").protects(),
    row("prefer-local", Idle, "true", "prefer-local"),
    row("replicas", Autoscaled, "1..4", "autoscaling"),
    row("scale-on", Autoscaled, "connections=900/s", "autoscaling"),
    row("scale-down-delay", Autoscaled, "9m", "autoscaling"),
    row("routes", Idle, "shop.internal:80,sticky", "routes").flags("--route shop.internal:80,sticky"),
    row("allow-from", Idle, "shop_routes:80", "allow-from").stays_until("--allow-from-rm shop_routes:80"),
    row("policy-mode", Idle, "audit", "allow-from"),
    row("allow-egress", Idle, "none", "allow-egress").stays_until("--allow-egress-rm none"),
    row("egress-mode", Idle, "audit", "allow-egress"),
    row("allow-metadata", Idle, "true", "allow-metadata"),
    row("pinned-secrets", Idle, "key", "secret key")
        .flags("--secret-rm key --secret-add source=key,follow=false"),
    row("pinned-configs", Idle, "site", "config site")
        .flags("--config-rm site --config-add source=site,follow=false"),
    row("privileged", Idle, "true", "privileged"),
    row("devices", Idle, "/dev/null", "devices").flags("--device-add /dev/null"),
    row("affinity", Idle, "none", "deploy.labels").flags("--label-add swarmd.affinity=none"),
    row("volume", Volume, "preferred", "volumes").flags(
        "--mount-add type=volume,src=shop_data,dst=/data,volume-label=com.docker.stack.namespace=shop,\
         volume-label=swarmd.affinity=preferred",
    ),
    row("allow", Port, "192.168.77.0/24", "ports")
        .flags("--publish-add published=8080,target=80,allow=192.168.77.0/24")
        .stays_until("--publish-add published=8080,target=80"),
];

const fn row(name: &'static str, kind: Kind, value: &'static str, change: &'static str) -> Row {
    Row { name, kind, value, change, is_protection: false, ended_by: None, flags: None }
}

/// The volume `data` in a stack file.
pub fn volume(state: State, spelling: Spelling) -> Value {
    match (state, spelling) {
        (State::Basic, _) => json!({}),
        (State::Set, Spelling::Section) => json!({ "x-swarmd": { "affinity": "preferred" } }),
        (State::Set, Spelling::Labels) => json!({ "labels": { "swarmd.affinity": "preferred" } }),
    }
}

impl Kind {
    const fn basics(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Job => &[("schedule", "0 3 29 2 *")],
            Autoscaled => &[("replicas", "1..3"), ("scale-on", "connections=500/s")],
            Idle | Port | Volume => &[],
        }
    }
}

impl Row {
    const fn protects(self) -> Self {
        Self { is_protection: true, ..self }
    }

    const fn stays_until(self, flags: &'static str) -> Self {
        Self { ended_by: Some(flags), ..self }
    }

    const fn flags(self, flags: &'static str) -> Self {
        Self { flags: Some(flags), ..self }
    }

    pub fn service(&self) -> String {
        format!("shop_{}", self.name)
    }

    pub fn label(&self) -> String {
        format!("swarmd.{}", if self.kind == Volume { "affinity" } else { self.name })
    }

    pub fn as_flags(&self) -> String {
        self.flags.map_or_else(|| format!("--{}='{}'", self.name, self.value), String::from)
    }

    /// The row's service in a stack file.
    pub fn as_compose(&self, state: State, spelling: Spelling) -> Value {
        let mut service =
            json!({ "image": "$IMG", "stop_grace_period": "0s", "secrets": ["key"], "configs": ["site"] });
        service["deploy"] = match self.kind {
            Job => json!({ "mode": "replicated-job" }),
            Autoscaled => json!({ "replicas": 1, "update_config": { "monitor": "100ms", "parallelism": 0 } }),
            Idle | Port | Volume => json!({
                "replicas": 0,
                "update_config": { "monitor": "100ms" },
                "placement": { "constraints": ["node.role==worker"] },
            }),
        };
        if self.kind == Job {
            service["entrypoint"] = json!(["sh", "-c", "exit"]);
        }
        if self.kind == Port {
            service["ports"] = json!([{ "published": 8080, "target": 80 }]);
        }
        if self.kind == Volume {
            service["volumes"] = json!(["data:/data"]);
            return service;
        }

        let own = (state == State::Set).then_some((self.name, self.value));
        for (name, value) in self.kind.basics().iter().copied().chain(own) {
            let place = match (self.kind, spelling) {
                (Port, Spelling::Labels) => continue,
                (Port, Spelling::Section) => &mut service["ports"][0]["x-swarmd"][name],
                (_, Spelling::Labels) => &mut service["deploy"]["labels"][format!("swarmd.{name}")],
                (_, Spelling::Section) => &mut service["x-swarmd"][name],
            };
            *place = value.into();
        }
        service
    }

    pub fn expected(&self, state: State) -> Option<&str> {
        match state {
            State::Basic => {
                self.kind.basics().iter().find(|(name, _)| *name == self.name).map(|(_, value)| *value)
            }
            State::Set => Some(self.value),
        }
    }

    /// `inspect` shows a setting as a label, and hides a stored label of that name.
    pub fn observed<'a>(&self, spec: &'a Value) -> Option<&'a str> {
        match self.kind {
            Port => spec["EndpointSpec"]["Ports"][0]["Allow"][0].as_str(),
            Volume => spec["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["VolumeOptions"]["Labels"]
                [self.label()]
            .as_str(),
            _ => spec["Labels"][self.label()].as_str(),
        }
    }
}
