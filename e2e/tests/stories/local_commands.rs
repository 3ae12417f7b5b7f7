//! `swarmctl` drives the containers of one machine without Docker's client.
