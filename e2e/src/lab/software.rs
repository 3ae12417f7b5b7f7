//! Builds images of real programs from the files on this machine.
//!
//! Like the official ones, the nginx and PostgreSQL images have a user, a volume, a stop signal and a health check, and the
//! Redis image has a volume.

use std::fs;
use std::time::Duration;

use serde_json::{Value, json};

use crate::command::run;
use crate::image::{COPY_LIBRARIES, VERSIONS, image, layer_with};
use crate::lab::Lab;
use crate::registry;

/// When nginx stops, it closes idle connections even if a request is on its way. So it keeps none open. It tells
/// clients that only if the answer comes from a location.
const INSTALL_NGINX: &str = r#"
cp /usr/sbin/nginx bin/
copy_libraries /usr/sbin/nginx
echo www-data:x:33:33::/var/cache/nginx:/bin/false >>etc/passwd
echo www-data:x:33: >>etc/group
install -d -o 33 -g 33 var/cache/nginx var/lib/nginx
mkdir -p etc/nginx/conf.d
cat >etc/nginx/nginx.conf <<'END'
daemon off;
pid /var/cache/nginx/nginx.pid;
error_log stderr notice;
events {}
http {
    access_log off;
    keepalive_timeout 0;
    include conf.d/*.conf;
}
END
cat >etc/nginx/conf.d/default.conf <<'END'
server {
    listen 80;
    location / { return 200 "nginx on $hostname\n"; }
}
END
"#;

const INSTALL_POSTGRES: &str = r#"
version=$(ls /usr/lib/postgresql | sort -n | tail -1)
home=/usr/lib/postgresql/$version
files="$home/lib/plpgsql.so $home/lib/dict_snowball.so"
for program in postgres initdb psql pg_isready; do
    files="$files $home/bin/$program"
    ln -s $home/bin/$program bin/
done
cp -RL --parents -t . $files /usr/share/postgresql/$version /usr/share/zoneinfo/UTC
copy_libraries $files
echo postgres:x:999:999::/var/lib/postgresql:/bin/sh >>etc/passwd
echo postgres:x:999: >>etc/group
install -d -o 999 -g 999 -m 700 var/lib/postgresql/data wal
cat >bin/start-postgres <<'END'
#!/bin/sh -e
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    initdb --no-locale --encoding UTF8 --auth trust ${POSTGRES_INITDB_WALDIR:+--waldir "$POSTGRES_INITDB_WALDIR"}
    echo 'host all all all trust' >>"$PGDATA/pg_hba.conf"
fi
exec postgres -c listen_addresses='*' -c unix_socket_directories=/tmp -c shared_buffers=16MB
END
chmod +x bin/start-postgres
"#;

const INSTALL_REDIS: &str = "
cp $(command -v redis-server) $(command -v redis-cli) bin/
copy_libraries bin/redis-server bin/redis-cli
mkdir data
";

const INSTALL_OTHER_DATABASES: &str = "
programs='/usr/sbin/mariadbd /usr/bin/mariadb /usr/bin/sqlite3'
cp $programs bin/
copy_libraries $programs
cp -RL --parents -t . $(ls -d /usr/share/mysql/english /usr/share/mariadb/english 2>/dev/null)
install -d -o 999 -g 999 -m 700 data log ledger
";

const INSTALL_BUILDKIT: &str = "
for program in buildkitd buildctl runc; do cp $(command -v $program) bin/; done
copy_libraries bin/runc
";

/// The binary needs the dynamic loader but no library, so `ldd` lists nothing for it. The shell has the same loader.
const INSTALL_OAUTH2_PROXY: &str = "
cp $(command -v oauth2-proxy || echo oauth2-proxy) bin/
copy_libraries /bin/sh
";

const INSTALL_KEEPALIVED: &str = "
cp /usr/sbin/keepalived bin/
copy_libraries bin/keepalived
mkdir -p run
";

const INSTALL_CLUSTERS: &str = "
for program in etcd etcdctl redis-server redis-cli nats-server; do
    cp $(command -v $program) bin/
    copy_libraries bin/$program
done
";

/// Its hooks begin with `#!/usr/bin/env`.
const INSTALL_GITEA: &str = "
cp $(command -v gitea || echo gitea) $(command -v git) bin/
copy_libraries bin/gitea bin/git
mkdir -p usr/bin
ln -s /bin/env usr/bin/
";

impl Lab {
    /// Adds nginx with the tags 1 and 2; returns its reference without a tag. It runs as user 33, and answers each request
    /// to port 80 with `nginx on <host name>`.
    pub fn nginx_image(&self) -> String {
        let config = json!({
            "Cmd": ["nginx", "-e", "stderr"],
            "User": "www-data",
            "Volumes": { "/var/cache/nginx": {} },
            "ExposedPorts": { "80/tcp": {} },
            "StopSignal": "SIGQUIT",
            "Healthcheck": health_check(&["wget", "-qO-", "http://127.0.0.1/"]),
        });
        self.publish_software("nginx", INSTALL_NGINX, &[], config)
    }

    /// Adds PostgreSQL and `psql` with the tags 1 and 2; returns its reference without a tag. It runs as user 999, keeps its
    /// data in `/var/lib/postgresql/data`, and lets the user `postgres` in without a password.
    pub fn postgres_image(&self) -> String {
        let config = json!({
            "Cmd": ["start-postgres"],
            "User": "postgres",
            "Volumes": { "/var/lib/postgresql/data": {} },
            "ExposedPorts": { "5432/tcp": {} },
            "StopSignal": "SIGINT",
            "Healthcheck": health_check(&["pg_isready", "-h", "127.0.0.1"]),
        });
        self.publish_software("postgres", INSTALL_POSTGRES, &["PGDATA=/var/lib/postgresql/data"], config)
    }

    /// Adds Redis and `redis-cli`, and returns the image's reference. It keeps its data in `/data`, and lets everybody in.
    pub fn redis_image(&self) -> String {
        let config = json!({
            "Entrypoint": ["redis-server", "--protected-mode", "no"],
            "WorkingDir": "/data",
            "Volumes": { "/data": {} },
        });
        format!("{}:1", self.publish_software("redis", INSTALL_REDIS, &[], config))
    }

    /// Adds PostgreSQL, MariaDB and SQLite with the script `bank`, which runs one of them under writes; returns
    /// the image's reference.
    pub fn bank_image(&self) -> String {
        let script =
            format!("cat >bin/bank <<'BANK'\n{}BANK\nchmod +x bin/bank", include_str!("software/bank"));
        let install = [INSTALL_POSTGRES, INSTALL_OTHER_DATABASES, &script].concat();
        let config = json!({ "Entrypoint": ["bank"], "User": "postgres" });
        format!("{}:1", self.publish_software("bank", &install, &[], config))
    }

    /// Adds an image for buildx's builders, with the tags 1 and 2; returns its reference without a tag.
    pub fn buildkit_image(&self) -> String {
        self.publish_software("buildkit", INSTALL_BUILDKIT, &[], json!({ "Entrypoint": ["buildkitd"] }))
    }

    /// Adds oauth2-proxy, and returns the image's reference.
    pub fn oauth2_proxy_image(&self) -> String {
        let config = json!({ "Entrypoint": ["oauth2-proxy"] });
        format!("{}:1", self.publish_software("oauth2-proxy", INSTALL_OAUTH2_PROXY, &[], config))
    }

    /// Adds the web image with keepalived, which reads `/keepalived.conf`; returns the image's reference.
    pub fn keepalived_image(&self) -> String {
        let config =
            json!({ "Cmd": ["sh", "-c", "httpd -h /www && exec keepalived -nlP -f /keepalived.conf"] });
        format!("{}:1", self.publish_software("keepalived", INSTALL_KEEPALIVED, &[], config))
    }

    /// Adds etcd, Redis and NATS with the tags 1 and 2; returns its reference without a tag.
    pub fn clusters_image(&self) -> String {
        self.publish_software("clusters", INSTALL_CLUSTERS, &[], json!({}))
    }

    /// Adds Gitea and git, and returns the image's reference.
    pub fn gitea_image(&self) -> String {
        format!("{}:1", self.publish_software("gitea", INSTALL_GITEA, &["USER=root"], json!({})))
    }

    /// The script `install` runs in the root of an image that has busybox.
    fn publish_software(&self, name: &str, install: &str, env: &[&str], mut config: Value) -> String {
        let scratch = self.registry_folder().join(name);
        let layer = layer_with(&scratch, |root| {
            run("sh", &["-ec", &format!("{COPY_LIBRARIES}\ncd {}\n{install}", root.display())]).ok();
        });
        let published = VERSIONS.iter().try_for_each(|version| {
            config["Env"] = [&["PATH=/bin", &format!("VERSION={version}")], env].concat().into();
            registry::publish(&self.registry_folder(), name, version, &image(&layer, config.clone()))
        });
        let published = published.and_then(|()| fs::remove_dir_all(&scratch));
        published.unwrap_or_else(|error| panic!("cannot publish {name}: {error}"));
        self.image(name)
    }
}

/// The limits are wide enough for an emulated machine.
fn health_check(command: &[&str]) -> Value {
    let nanos = |seconds| Duration::from_secs(seconds).as_nanos();
    json!({
        "Test": ([&["CMD"], command].concat()),
        "StartPeriod": nanos(600),
        "StartInterval": nanos(1),
        "Interval": nanos(10),
        "Timeout": nanos(60),
    })
}
