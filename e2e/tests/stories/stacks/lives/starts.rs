//! The life of a project whose services start in a certain order, need each other, and share namespaces.

use super::life::Action::{Edit, EditWithoutEffect, RemoveAndDeploy, Write};
use super::life::{Folders, Life, step};

/// `/mnt/log/starts` shows the order. `ping` and `pong` become healthy only by calling each other. `back` is on another
/// network, so that only `first` reaches it.
const COMPOSE: &str = "
x-logging: &logging {<<: *quick, volumes: ['log:/mnt/log']}
x-check: &check {interval: 500ms, timeout: 2s, retries: 100}
services:
  ping: {<<: *quick, healthcheck: {<<: *check, test: wget -qO- pong}}
  pong: {<<: *quick, healthcheck: {<<: *check, test: wget -qO- ping}}
  first:
    <<: *logging
    networks: [default, inner]
    depends_on: {ping: {condition: service_healthy}, pong: {condition: service_healthy}}
    pre_start:
      - {command: [sh, -c, 'grep -qs pre_start /mnt/log/starts || echo pre_start >>/mnt/log/starts']}
    post_start:
      - {command: [sh, -c, 'sleep 1; echo post_start $$WHO $$(id -u) >>/mnt/log/starts'], environment: [WHO=hook]}
  second:
    <<: *logging
    depends_on: [first]
    command: [sh, -c, 'echo second >>/mnt/log/starts; exec serve']
    pre_stop:
      - {command: [sh, -c, 'echo pre_stop >>/mnt/log/starts']}
  back: {<<: *quick, networks: [inner], ipc: shareable, environment: [OWNER=back]}
  debugger: {<<: *quick, networks: [inner], pid: 'service:back', ipc: 'service:back'}
networks: {inner: }
volumes: {log: }";

pub fn life() -> Life {
    let steps = vec![
        step("deploy", Edit("true")),
        step("deploy again", EditWithoutEffect("true")),
        step(
            "write to shared memory",
            Write { service: "back", script: "mkdir /mnt; echo shared | tee /mnt/sent >/dev/shm/note" },
        ),
        step(
            "read it in another service",
            Write { service: "debugger", script: "mkdir /mnt; cp /dev/shm/note /mnt" },
        ),
        step("stop with pre_stop, and start again", RemoveAndDeploy),
    ];

    Life { name: "life of starts", folders: Folders::Copied, compose: COMPOSE, steps }
}
