//! Users pull, tag, save and remove the images and volumes of one machine.

use std::{fs, thread};

use e2e::engine_api::clients;
use e2e::registry::{Options, PASSWORD, USER};
use e2e::{Host, Lab, TIMEOUT, wait};
use serde_json::json;

const RUN: &str = "run --network none";

#[test]
fn dockers_clients_work_with_images_and_volumes() {
    let clients = clients();
    let lab = Lab::new("images and volumes", clients.len().try_into().unwrap());
    lab.hosts().iter().for_each(Host::launch);
    let registry = lab.second_registry(Options { tls: true, password: true });
    thread::scope(|scope| {
        for (host, client) in lab.hosts().iter().zip(&clients) {
            let (user, registry) = (User { lab: &lab, host, client }, &registry);
            scope.spawn(move || {
                let certificates = host.data_root().join("certs.d").join(registry.address());
                host.wait_ready();
                fs::create_dir_all(&certificates).unwrap();
                fs::copy(registry.ca(), certificates.join("ca.crt")).unwrap();
                user.pulls_and_lists();
                user.pushes_after_a_login(registry.address());
                user.saves_removes_and_loads();
                user.creates_and_prunes_volumes();
            });
        }
    });
}

#[test]
fn containers_keep_their_volumes_and_images() {
    let (lab, clients) = (Lab::new("volumes of containers", 1), clients());
    let user = User { lab: &lab, host: lab.host(1), client: &clients[0] };
    user.host.start();
    user.docker(&format!("pull {}", lab.web_image()));
    user.docker(&format!("tag {} app", lab.web_image()));
    user.fills_volumes_from_the_image();
    user.prepares_a_subpath_after_the_creation();
    user.imports_what_was_exported();
    user.commits_containers_that_are_just_ending();
    user.shares_a_device_across_a_restart();
    user.takes_the_image_away_from_a_container();
}

struct User<'a> {
    lab: &'a Lab,
    host: &'a Host,
    client: &'a str,
}

impl User<'_> {
    #[track_caller]
    fn docker(&self, line: &str) -> String {
        self.host.docker(self.client, line).ok()
    }

    #[track_caller]
    fn says(&self, line: &str, expected: &str) {
        let said = self.docker(line);
        assert!(said.contains(expected), "{line}: {said}");
    }

    #[track_caller]
    fn is_refused(&self, line: &str, reason: &str) {
        let output = self.host.docker(self.client, line);
        assert!(!output.succeeded() && output.stderr.contains(reason), "{output}");
    }

    fn id_of(&self, image: &str) -> String {
        self.docker(&format!("image inspect --format {{{{.Id}}}} {image}"))
    }

    fn pulls_and_lists(&self) {
        let (first, second) = (self.lab.image("web:1"), self.lab.image("web:2"));
        self.says(&format!("pull {first}"), "Pull complete");
        self.says(&format!("pull {first}"), "Image is up to date");
        self.says(&format!("pull {second}"), "Already exists");
        self.is_refused(&format!("pull {}", self.lab.image("web:9")), "manifest unknown");
        self.is_refused(&format!("pull --platform linux/s390x {first}"), "platform linux/s390x");

        let id = self.id_of(&first);
        self.docker(&format!("tag {} app:1", &id[7..15]));
        assert_eq!(self.docker("images --format {{.Repository}}:{{.Tag}} a*"), "app:1");
        assert_eq!(self.id_of(&format!("app@{id}")), id);
        assert_eq!(self.docker("history --quiet --no-trunc app:1"), id);
        self.is_refused(&format!("rmi {id}"), "must be forced");
        assert_eq!(self.docker(&format!("rmi {first}")), format!("Untagged: {first}"));

        // The image that loses its last name stays until a prune.
        self.docker(&format!("tag {second} app:1"));
        assert_eq!(self.docker("images --quiet --no-trunc --filter dangling=true"), id);
        assert!(!self.docker("image prune --force --filter label=other").contains(&id));
        self.says("image prune --force", &id);
        self.is_refused(&format!("image inspect {id}"), "No such image");
    }

    fn pushes_after_a_login(&self, registry: &str) {
        let image = format!("{registry}/{}/app:1", self.host.name());
        self.docker(&format!("tag app:1 {image}"));
        self.is_refused(&format!("push {image}"), "push access denied");
        self.is_refused(&format!("pull {image}"), "pull access denied");
        self.is_refused(&format!("login -u {USER} -p wrong {registry}"), "incorrect username or password");
        self.says(&format!("login -u {USER} -p {PASSWORD} {registry}"), "Login Succeeded");
        self.says(&format!("push {image}"), "Pushed");
        self.says(&format!("push {image}"), "Layer already exists");
        self.docker(&format!("rmi {image}"));
        self.docker(&format!("pull {image}"));
        self.says(&format!("image inspect --format {{{{.Config.Env}}}} {image}"), "VERSION=2");
    }

    fn saves_removes_and_loads(&self) {
        let (archive, id) = (self.host.folder().join("app.tar"), self.id_of("app:1"));
        self.docker("tag app:1 app:2");
        self.docker(&format!("save --output {} app", archive.display()));
        self.docker("image prune --all --force");
        assert_eq!(self.docker("images --quiet"), "");
        let loaded = self.docker(&format!("load --input {}", archive.display()));
        assert_eq!((loaded.as_str(), self.id_of("app:2")), ("Loaded image: app:1\nLoaded image: app:2", id));
        let (status, answer) = self.host.request("POST /images/load", "no archive");
        assert!(status == 200 && answer["errorDetail"]["message"].is_string(), "{status} {answer}");
    }

    fn creates_and_prunes_volumes(&self) {
        self.docker("volume create --label app=shop db");
        let anonymous = self.docker("volume create");
        assert_eq!(self.docker("volume ls --quiet --filter label=app=shop"), "db");
        assert_eq!(self.docker("volume ls --quiet --filter name=^d.$"), "db");
        self.is_refused("volume create -o type=tmpfs -o device=tmpfs db", "with other options");
        self.is_refused("volume create --driver rexray other", "driver \"rexray\"");

        // A removal does not delete the files of a file system that is mounted in the volume.
        let (data, kept) =
            (self.docker("volume inspect --format {{.Mountpoint}} db"), self.host.folder().join("kept"));
        let kept = kept.display();
        self.host
            .sh(&format!("mkdir {kept} {data}/sub && touch {kept}/file && mount --bind {kept} {data}/sub"))
            .ok();
        self.is_refused("volume rm db", "unmount it first");
        self.host.sh(&format!("umount {data}/sub && test -e {kept}/file && printf abc >{data}/file")).ok();

        let pruned = |version| self.host.request(&format!("POST /{version}/volumes/prune"), "").1;
        assert_eq!(pruned("v1.42"), json!({ "VolumesDeleted": [anonymous], "SpaceReclaimed": 0 }));
        assert_eq!(pruned("v1.41"), json!({ "VolumesDeleted": ["db"], "SpaceReclaimed": 3 }));
        self.is_refused("volume rm db", "volume");
        self.docker("volume rm --force db");
    }

    fn fills_volumes_from_the_image(&self) {
        let mounts = "-v pages:/www --mount type=volume,src=empty,dst=/home,volume-nocopy -v /anonymous";
        assert_eq!(
            self.docker(&format!("{RUN} --rm {mounts} app ls /home /www")),
            "/home:\n\n/www:\ncgi-bin"
        );
        assert!(self.host.data_root().join("volumes/pages/_data/cgi-bin/index.cgi").exists());
        wait("the anonymous volume to go", TIMEOUT, || match self.docker("volume ls --quiet") {
            names if names == "empty\npages" => Ok(()),
            names => Err(names),
        });

        let source = self.host.data_root().join("volumes/pages/_data");
        self.docker(&format!("volume create -o type=none -o o=bind,ro -o device={} bound", source.display()));
        self.is_refused(
            &format!("{RUN} --name writer -v bound:/mnt app rm /mnt/cgi-bin/index.cgi"),
            "Read-only",
        );
        self.docker("rm writer");
        self.docker("volume rm bound");
        assert!(source.join("cgi-bin/index.cgi").exists());
        assert_eq!(self.docker(&format!("{RUN} --name lister -v pages:/www app ls /www")), "cgi-bin");
        std::fs::remove_dir_all(source.join("cgi-bin")).unwrap();
        assert_eq!(self.docker("start --attach lister"), "", "only the creation fills a volume");
        self.docker("rm lister");

        self.docker("volume create -o type=none-such -o device=share -o o=password=hush broken");
        let output = self.host.docker(self.client, &format!("{RUN} --rm -v broken:/mnt app true"));
        assert!(output.stderr.contains("cannot mount volume broken"), "{output}");
        assert!(!output.stderr.contains("hush") && !self.host.read_log().contains("hush"));
    }

    /// Compose creates all containers, and then starts the one that prepares the volume.
    fn prepares_a_subpath_after_the_creation(&self) {
        let mount = json!({ "Type": "volume", "Source": "parts", "Target": "/mnt", "VolumeOptions": { "Subpath": "a" } });
        let config = json!({ "Image": "app", "Cmd": ["ls", "/mnt"], "HostConfig": { "NetworkMode": "none", "Mounts": [mount] } });
        assert_eq!(self.host.request("POST /containers/create?name=part", &config.to_string()).0, 201);
        self.is_refused("start part", "does not exist");
        self.docker(&format!("{RUN} --rm -v parts:/mnt app mkdir -p /mnt/a/b"));
        assert_eq!(self.docker("start --attach part"), "b");
        self.docker("rm part");
        self.docker("volume rm parts");
    }

    fn commits_containers_that_are_just_ending(&self) {
        self.docker("create --name brief --network none app true");
        for _ in 0..10 {
            assert_eq!(self.host.request("POST /containers/brief/start", "").0, 204);
            let (status, answer) = self.host.request("POST /commit?container=brief&repo=brief", "");
            assert_eq!(status, 201, "{answer}");
            self.docker("wait brief");
            self.docker("rmi brief");
        }
        self.docker("rm brief");
    }

    fn imports_what_was_exported(&self) {
        let file = self.lab.folder().join("files.tar").display().to_string();
        // Scripts give an empty command to a container that they never start.
        self.host
            .docker_with(self.client, &["create", "--name", "exported", "--network", "none", "app", ""])
            .ok();
        self.docker(&format!("export --output {file} exported"));
        self.docker("rm exported");
        let import = ["import", "--change", "ENV A=imported", "--change", "CMD echo $A", &file, "flat:1"];
        let id = self.host.docker_with(self.client, &import).ok();
        assert_eq!(self.docker(&format!("{RUN} --rm flat:1")), "imported");
        self.says("rmi flat:1", &id);
        assert_eq!(self.host.request("POST /images/create?fromSrc=-", "no archive").0, 400);
    }

    fn shares_a_device_across_a_restart(&self) {
        self.docker("volume create -o type=tmpfs -o device=tmpfs -o o=size=1m memory");
        self.docker(&format!("{RUN} --detach --name holder -v memory:/mnt app sleep 1d"));
        self.crashes_in_the_removal_of_another_holder();
        self.docker(&format!("{RUN} --rm -v memory:/mnt app touch /mnt/file"));
        let file = self.host.data_root().join("volumes/memory/_data/file");
        assert!(file.exists());
        self.is_refused("volume rm --force memory", "volume is in use");
        self.is_refused(&format!("rmi --force {}", self.id_of("app")), "cannot be forced");
        self.docker("rm --force holder");
        wait("the device to be unmounted", TIMEOUT, || {
            if file.exists() { Err("it is mounted") } else { Ok(()) }
        });
    }

    fn crashes_in_the_removal_of_another_holder(&self) {
        let id = self.docker("create --network none -v memory:/mnt app");
        self.docker(&format!("cp {id}:/mnt {}", self.host.folder().join("copied").display()));
        self.host.kill();
        self.host.launch_with_failpoint("container: remove output");
        self.host.wait_ready();
        let output = self.host.data_root().join("containers").join(&id).join("log");
        std::fs::create_dir(&output).unwrap();
        self.is_refused(&format!("rm {id}"), "");
        self.host.wait_exit();
        assert!(output.exists());
        self.host.start();
        assert_eq!(self.docker("ps --all --format {{.Names}}"), "holder");
        assert!(!output.exists());
    }

    fn takes_the_image_away_from_a_container(&self) {
        let id = self.id_of("app");
        self.docker("create --network none --name old app env");
        self.docker(&format!("rmi {}", self.lab.web_image()));
        self.is_refused("rmi app", "must force");
        self.docker(&format!("pull {}", self.lab.image("web:2")));
        self.docker(&format!("tag {} app", self.lab.image("web:2")));
        self.docker("image prune --all --force");
        self.host.ctl(&["image", "prune", "--all", "--force"]).ok();
        assert_eq!(self.docker("images --quiet --no-trunc"), id);
        self.docker(&format!("rmi --force {id}"));
        self.says("start --attach old", "VERSION=1");
    }
}
