//! PostgreSQL keeps its rows from Compose to a restored swarm.
