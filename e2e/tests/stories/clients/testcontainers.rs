//! Testcontainers for Python starts a database, waits for it, and cleans up.

use e2e::Lab;

/// `scripts/setup slow` installs the library for this interpreter.
const PYTHON: &str = "${CARGO_HOME:-$HOME/.cargo}/pypi/testcontainers/bin/python";
const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stories/clients/database_test.py");

#[test]
fn a_test_suite_gets_its_database_and_leaves_nothing_behind() {
    let lab = Lab::new("testcontainers", 1);
    let image = lab.postgres_image();
    let host = lab.host(1);
    host.start();

    // Ryuk, which cleans up after a test suite that has crashed, exists only as an image on Docker Hub.
    let settings =
        "TESTCONTAINERS_RYUK_DISABLED=true TESTCONTAINERS_CONNECTION_MODE=docker_host TC_HOST=localhost";
    host.sh(&format!("{settings} {PYTHON} {SCRIPT} {image}:1")).ok();

    assert_eq!(host.sh("docker ps -qa; docker volume ls -q; docker network ls -qf type=custom").ok(), "");
}
