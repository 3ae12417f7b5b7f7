//! Docker Compose runs a project's whole life through swarmd's socket.

use e2e::{Host, Lab, Output};

const PROJECT: &str = r#"
services:
  db:
    image: $IMG
    volumes: [data:/data, /cache]
    networks: [back]
    healthcheck: { test: wget -qO- http://127.0.0.1, interval: 200ms, start_period: 60s, start_interval: 200ms }
  migrate:
    image: $IMG
    command: sh -c 'wget -qO- http://db && echo migrated >/data/state'
    volumes: [data:/data]
    networks: [back]
    depends_on: { db: { condition: service_healthy } }
  web:
    build: .
    environment: { LEVEL: "${LEVEL:-info}" }
    ports: ["80"]
    secrets: [key]
    configs: [site]
    networks: [default, back]
    depends_on: { migrate: { condition: service_completed_successfully } }
networks: { back: { internal: true } }
volumes: { data: }
secrets: { key: { environment: IMG } }
configs: { site: { content: listen 80 } }
"#;

struct Project<'a>(&'a Host);

#[test]
fn a_project_is_built_run_changed_and_removed() {
    let lab = Lab::new("compose", 1);
    let host = lab.host(1);
    host.start();

    let folder = lab.folder().join("shop");
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(folder.join("compose.yaml"), PROJECT).unwrap();
    std::fs::write(folder.join("Dockerfile"), format!("FROM {}\nRUN echo built >/built", lab.web_image()))
        .unwrap();
    let project = Project(host);

    project.start();
    project.look_inside();
    project.change();
    project.interrupt();
    project.remove();
}

impl Project<'_> {
    fn compose(&self, arguments: &str) -> Output {
        self.0.sh(&format!("cd shop; export DOCKER_BUILDKIT=0; docker-compose {arguments}"))
    }

    fn id(&self, service: &str) -> String {
        self.compose(&format!("ps --quiet {service}")).ok()
    }

    fn states(&self) -> String {
        self.compose("ps --all --format '{{.Service}}={{.State}}' | sort | xargs").ok()
    }

    fn start(&self) {
        self.compose("pull db").ok();
        self.compose("up --build --wait").ok();

        assert_eq!(self.states(), "db=running migrate=exited web=running");
        self.compose("ls").prints("shop");
        self.compose("images").prints("shop-web");
        let port = self.compose("port web 80 | cut -d: -f2").ok();
        self.0.wait_output(&format!("curl -sS --noproxy '*' http://127.0.0.1:{port}"), "hostname=");
    }

    fn look_inside(&self) {
        self.compose("exec -T web cat /built /site /run/secrets/key").prints("built\nlisten 80192.168.");
        self.compose("exec -T db cat /data/state").prints("migrated");
        self.compose("logs --timestamps web").prints("serving as");
        self.compose("top db").prints("httpd");
        self.compose("stats --no-stream").prints("shop-db-1");

        self.compose(
            "cp Dockerfile db:/cache/copy; docker-compose cp db:/cache/copy back; cmp Dockerfile back",
        )
        .ok();
        let one_off = self.compose("run --rm -T --no-deps web sh -c 'wget -qO- http://db; exit 3'");
        assert!(one_off.code == 3 && one_off.stdout.contains("hostname="), "{one_off}");
    }

    fn change(&self) {
        let before = [self.id("db"), self.id("web")];
        self.compose("up --wait").ok();
        assert_eq!([self.id("db"), self.id("web")], before, "nothing has changed");

        self.0.sh("echo LEVEL=debug >shop/.env").ok();
        self.compose("up --wait --scale web=2").ok();
        assert_eq!(self.id("db"), before[0]);
        assert!(!self.id("web").contains(&before[1]));
        self.compose("exec -T --index 2 web env").prints("LEVEL=debug");

        self.compose("up --wait --force-recreate db").ok();
        assert_ne!(self.id("db"), before[0]);
        self.compose("exec -T db cat /data/state /cache/copy").prints("migrated\nFROM");
    }

    fn interrupt(&self) {
        self.compose("scale --no-deps web=1; docker-compose pause web").ok();
        assert_eq!(self.states(), "db=running migrate=exited web=paused");

        self.compose("unpause web; docker-compose restart db; docker-compose kill web").ok();
        self.compose("stop").ok();
        assert_eq!(self.states(), "db=exited migrate=exited web=exited");

        self.compose("start").ok();
        assert_eq!(self.states(), "db=running migrate=exited web=running");
    }

    fn remove(&self) {
        self.compose("down --volumes --rmi local").ok();
        // Compose gives a recreated container its anonymous volumes by name. So they outlast it, as under dockerd.
        assert_eq!(self.0.sh("docker volume prune --force | grep -cx '[0-9a-f]*[0-9a-f]'").ok(), "1");

        let rest = "docker ps -qa; docker volume ls -q; docker network ls -qf type=custom; docker images -q shop-web";
        assert_eq!(self.0.sh(rest).ok(), "");
    }
}
