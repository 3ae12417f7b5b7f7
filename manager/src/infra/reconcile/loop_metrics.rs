//! Counts the work of each control loop.

use std::sync::LazyLock;
use std::time::Duration;

use metrics::{Counter, Histogram};

static PLANS: LazyLock<Histogram<1>> = LazyLock::new(|| {
    Histogram::global(
        "swarm_control_loop_plan_duration_seconds",
        "Time taken to plan.",
        ["loop"],
        &[0.001, 0.01, 0.1, 1.0, 10.0],
    )
});
static ACTIONS: LazyLock<Counter<1>> =
    LazyLock::new(|| Counter::global("swarm_control_loop_actions_total", "Actions planned.", ["loop"]));
static RETRIES: LazyLock<Counter<1>> = LazyLock::new(|| {
    Counter::global("swarm_control_loop_retries_total", "Plans that were not carried out in full.", ["loop"])
});

pub(crate) fn record_plan(name: &str, took: Duration, actions: usize) {
    PLANS.observe([name], took);
    ACTIONS.add([name], actions as f64);
}

pub(crate) fn record_outcome(name: &str, is_complete: bool) {
    RETRIES.add([name], (!is_complete).into());
}
