"""Uses PostgreSQL as a test suite does, through Testcontainers. Argument: the database's image."""

import sys

from pg8000.native import Connection  # type: ignore[import-not-found]
from testcontainers.core.container import DockerContainer  # type: ignore[import-not-found]
from testcontainers.core.network import Network  # type: ignore[import-not-found]
from testcontainers.core.wait_strategies import LogMessageWaitStrategy  # type: ignore[import-not-found]
from testcontainers.postgres import PostgresContainer  # type: ignore[import-not-found]

image = sys.argv[1]

with Network() as network:
    database = PostgresContainer(image, username="postgres", dbname="postgres")
    database.with_network(network).with_network_aliases("db")

    with database:
        port = int(database.get_exposed_port(5432))
        connection = Connection("postgres", host=database.get_container_host_ip(), port=port)
        connection.run("CREATE TABLE orders AS SELECT 'first order' AS name")
        connection.close()

        reader = DockerContainer(image, init=True).with_network(network)
        reader.with_command(["sh", "-c", "psql -h db -c 'TABLE orders'; sleep 1000"])
        with reader.waiting_for(LogMessageWaitStrategy("first order")):
            assert reader.exec(["pg_isready", "-h", "db"]).exit_code == 0
