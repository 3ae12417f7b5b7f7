//! Declares each of a service's own settings once. Its label, its key in `x-swarmd`, its names in errors, and its entries
//! in the reference and the schema all follow from its row. See "Add a setting" in `docs/internals/settings.md`.

use proto::model::{ContainerSpec, DataKind, PolicyRule, ScaleTarget, ServiceSpec, Spelled};

use super::Draft;
use super::texts::{
    add, devices, down_delay, duration, egress_rule, join, names, of_autoscale, of_schedule, optional,
    pinned, routes, rules, set, targets,
};
use crate::setting::Setting;
use crate::words::{AUDITING, MISSED_RUNS, OVERLAPS, REBALANCING, SWITCH};

pub struct Declaration {
    /// Its name, and how its text is read.
    pub setting: Setting<Draft>,
    pub print: Print,
    /// The paths within a spec by which the managers refuse it.
    pub fields: &'static [&'static str],
    /// Only if the flag differs from the name.
    pub flag: Option<&'static str>,
    /// All its values, if it takes one of a few words.
    pub words: fn() -> Vec<&'static str>,
    pub about: &'static str,
    /// A value in JSON.
    pub example: &'static str,
    /// A page in `docs/guides`.
    pub guide: Option<&'static str>,
}

/// Writes a setting's text, which is empty for its default.
pub enum Print {
    Service(fn(&ServiceSpec) -> String),
    Container(fn(&ContainerSpec) -> String),
}

const BLANK: Declaration = Declaration {
    setting: Setting::single("", |_, _| Ok(())),
    print: Print::Service(|_| String::new()),
    fields: &[],
    flag: None,
    words: Vec::new,
    about: "",
    example: "",
    guide: None,
};

pub const DECLARATIONS: &[Declaration] = &[
    Declaration {
        setting: Setting::single("schedule", |it, text| set(&mut it.schedule.cron, text.into())),
        print: Print::Service(|spec| of_schedule(spec, |it| it.cron.clone())),
        fields: &["schedule", "schedule.cron"],
        about: "Runs a job at these times, in the syntax of cron.",
        example: r#""0 3 * * *""#,
        guide: Some("jobs.md#run-a-job-on-a-schedule"),
        ..BLANK
    },
    Declaration {
        setting: Setting::single("schedule-timezone", |it, text| set(&mut it.schedule.timezone, text.into())),
        print: Print::Service(|spec| of_schedule(spec, |it| it.timezone.clone())),
        fields: &["schedule.timezone"],
        about: "The time zone of the schedule. Default: UTC.",
        example: r#""Europe/Berlin""#,
        ..BLANK
    },
    Declaration {
        setting: Setting::single("schedule-overlap", |it, text| {
            set(&mut it.schedule.overlap, OVERLAPS.parse(text)?)
        }),
        print: Print::Service(|spec| of_schedule(spec, |it| OVERLAPS.print(it.overlap))),
        fields: &["schedule.overlap"],
        words: || OVERLAPS.names(),
        about: "What happens if the previous run has not ended. Default: skip.",
        example: r#""queue""#,
        ..BLANK
    },
    Declaration {
        setting: Setting::single("schedule-missed", |it, text| {
            set(&mut it.schedule.missed, MISSED_RUNS.parse(text)?)
        }),
        print: Print::Service(|spec| of_schedule(spec, |it| MISSED_RUNS.print(it.missed))),
        fields: &["schedule.missed"],
        words: || MISSED_RUNS.names(),
        about: "What happens to runs that were due while the managers were away. Default: run-once.",
        example: r#""skip""#,
        ..BLANK
    },
    Declaration {
        setting: Setting::single("timeout", |it, text| set(&mut it.spec.timeout, optional(text, duration)?)),
        print: Print::Service(|spec| spec.timeout.map(proto::units::duration).unwrap_or_default()),
        fields: &["timeout"],
        about: "Stops and fails a run of a job that takes longer than this.",
        example: r#""30m""#,
        guide: Some("jobs.md#limit-the-time-of-a-run"),
        ..BLANK
    },
    Declaration {
        setting: Setting::single("rebalance", |it, text| {
            set(&mut it.spec.rebalance_on_join, REBALANCING.parse(text)?)
        }),
        print: Print::Service(|spec| REBALANCING.print(spec.rebalance_on_join)),
        fields: &["rebalance_on_join"],
        words: || REBALANCING.names(),
        about: "Spreads the tasks again when a node becomes available. Default: never.",
        example: r#""on-join""#,
        guide: Some("placement.md#rebalance-a-service"),
        ..BLANK
    },
    Declaration {
        setting: Setting::single("at-most-one", |it, text| {
            set(&mut it.spec.at_most_one, SWITCH.parse(text)?)
        }),
        print: Print::Service(|spec| SWITCH.print(spec.at_most_one)),
        fields: &["at_most_one"],
        words: || SWITCH.names(),
        about: "Starts a task only when its predecessor has surely ended.",
        example: "true",
        guide: Some("placement.md#never-run-two-tasks-at-once"),
        ..BLANK
    },
    Declaration {
        setting: Setting::single("prefer-local", |it, text| {
            set(&mut it.spec.prefer_local, SWITCH.parse(text)?)
        }),
        print: Print::Service(|spec| SWITCH.print(spec.prefer_local)),
        fields: &["prefer_local"],
        words: || SWITCH.names(),
        about: "Sends connections to a task on the same node, as long as that node has a ready one.",
        example: "true",
        guide: Some("service-discovery.md#prefer-tasks-on-the-same-node"),
        ..BLANK
    },
    Declaration {
        setting: Setting::single("replicas", |it, text| set(&mut it.replicas, optional(text, str::parse)?)),
        print: Print::Service(|spec| of_autoscale(spec, |it| it.replicas.to_string())),
        fields: &["autoscale", "autoscale.min_replicas", "autoscale.max_replicas"],
        about: "The range within which the service scales itself: MIN..MAX.",
        example: r#""2..20""#,
        guide: Some("autoscaling.md"),
        ..BLANK
    },
    Declaration {
        setting: Setting::list("scale-on", |it, text| add(&mut it.targets, targets(text)?)),
        print: Print::Service(|spec| of_autoscale(spec, |it| ScaleTarget::format_list(&it.targets))),
        fields: &["autoscale.targets"],
        about: "The load that each task should have on average.",
        example: r#"["cpu=70%", "connections=200"]"#,
        ..BLANK
    },
    Declaration {
        setting: Setting::single("scale-down-delay", |it, text| {
            set(&mut it.down_delay, optional(text, duration)?)
        }),
        print: Print::Service(|spec| of_autoscale(spec, down_delay)),
        fields: &["autoscale.down_delay"],
        about: "How long the load must be low before replicas are removed. Default: 5m.",
        example: r#""2m""#,
        ..BLANK
    },
    Declaration {
        setting: Setting::list("routes", |it, text| add(&mut it.spec.routes, routes(text)?)),
        print: Print::Service(|spec| join(&spec.routes)),
        fields: &["routes", "route_specs"],
        flag: Some("route"),
        about: "Serves the service over HTTPS: HOST[/PATH]:PORT[,OPTION...].",
        example: r#"["shop.example.com:8000,sticky"]"#,
        guide: Some("routes.md"),
        ..BLANK
    },
    Declaration {
        setting: Setting::list("allow-from", |it, text| {
            add(&mut it.spec.inbound.rules, rules(text, str::parse::<PolicyRule>)?)
        }),
        print: Print::Service(|spec| join(&spec.inbound.rules)),
        fields: &["inbound", "inbound.rules"],
        about: "The only clients that reach the service. An empty list allows none.",
        example: r#"["api:5432", "stack=backup"]"#,
        guide: Some("network-policy.md"),
        ..BLANK
    },
    Declaration {
        setting: Setting::single("policy-mode", |it, text| {
            set(&mut it.spec.inbound.is_audit, AUDITING.parse(text)?)
        }),
        print: Print::Service(|spec| AUDITING.print(spec.inbound.is_audit)),
        words: || AUDITING.names(),
        about: "Drops what allow-from does not allow, or only counts it. Default: enforce.",
        example: r#""audit""#,
        ..BLANK
    },
    Declaration {
        setting: Setting::list("allow-egress", |it, text| {
            add(&mut it.task.egress.rules, rules(text, egress_rule)?)
        }),
        print: Print::Service(|spec| join(&spec.task.egress.rules)),
        fields: &["task.egress", "task.egress.rules"],
        about: "The only outside addresses that the service reaches. An empty list allows none.",
        example: r#"["203.0.113.0/24:443"]"#,
        ..BLANK
    },
    Declaration {
        setting: Setting::single("egress-mode", |it, text| {
            set(&mut it.task.egress.is_audit, AUDITING.parse(text)?)
        }),
        print: Print::Service(|spec| AUDITING.print(spec.task.egress.is_audit)),
        words: || AUDITING.names(),
        about: "Drops what allow-egress does not allow, or only counts it. Default: enforce.",
        example: r#""audit""#,
        ..BLANK
    },
    Declaration {
        setting: Setting::single("allow-metadata", |it, text| {
            set(&mut it.task.allow_metadata, SWITCH.parse(text)?)
        }),
        print: Print::Service(|spec| SWITCH.print(spec.task.allow_metadata)),
        fields: &["task.allow_metadata"],
        words: || SWITCH.names(),
        about: "Lets the tasks reach the cloud's metadata service. Only an admin may set it.",
        example: "true",
        guide: Some("privileges.md#reach-the-clouds-metadata-service"),
        ..BLANK
    },
    Declaration {
        setting: Setting::list("pinned-secrets", |it, text| add(&mut it.task.pinned_secrets, names(text))),
        print: Print::Container(|container| pinned(container, DataKind::Secret)),
        about: "The secrets that keep their version when there is a new one.",
        example: r#"["password"]"#,
        guide: Some("secrets.md#change-a-secret"),
        ..BLANK
    },
    Declaration {
        setting: Setting::list("pinned-configs", |it, text| add(&mut it.task.pinned_configs, names(text))),
        print: Print::Container(|container| pinned(container, DataKind::Config)),
        about: "The configs that keep their version when there is a new one.",
        example: r#"["site"]"#,
        ..BLANK
    },
    Declaration {
        setting: Setting::single("privileged", |it, text| set(&mut it.task.privileged, SWITCH.parse(text)?)),
        print: Print::Container(|container| SWITCH.print(container.privileged)),
        fields: &["task.container.privileged"],
        words: || SWITCH.names(),
        about: "Runs privileged tasks, if the swarm allows it.",
        example: "true",
        guide: Some("privileges.md"),
        ..BLANK
    },
    Declaration {
        setting: Setting::list("devices", |it, text| add(&mut it.task.devices, devices(text)?)),
        print: Print::Container(|container| {
            Vec::from_iter(container.devices.iter().map(Spelled::text)).join(" ")
        }),
        fields: &["task.container.devices"],
        flag: Some("device"),
        about: "Devices of the node, if the swarm allows them: PATH[:PATH][:rwm] or a CDI name.",
        example: r#"["/dev/fuse"]"#,
        ..BLANK
    },
];
