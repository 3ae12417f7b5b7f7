//! The life of a project is the same under Compose and on a swarm.
