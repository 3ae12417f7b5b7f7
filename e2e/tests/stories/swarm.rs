//! Nodes join, fail, restart and are upgraded, and the managers keep their state.

mod adding;
mod alert_rules;
mod conditions;
mod cut_off;
mod frozen;
mod histories;
mod idempotency;
mod idle;
mod managers;
mod membership;
mod monitoring;
mod nodes;
pub mod notifications;
mod power_cut;
mod problems;
mod quorum;
mod reads;
mod remote_upgrade;
mod restart;
mod role_changes;
mod scale;
mod system_updates;
mod upgrade;
mod web;
