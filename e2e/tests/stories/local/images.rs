//! Users pull, tag, save and remove the images and volumes of one machine.

use std::thread;

use e2e::Output;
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
                host.wait_ready();
                host.trust(registry);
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
    user.sh("docker pull $IMG").ok();
    user.sh("docker tag $IMG app").ok();
    user.fills_volumes_from_the_image();
    user.removes_a_shared_anonymous_volume_with_its_last_container();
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
    fn sh(&self, script: &str) -> Output {
        self.host.sh_with(self.client, script)
    }

    fn id_of(&self, image: &str) -> String {
        self.sh(&format!("docker image inspect --format {{{{.Id}}}} {image}")).ok()
    }

    fn pulls_and_lists(&self) {
        let (first, second) = (self.lab.image("web:1"), self.lab.image("web:2"));
        self.sh(&format!("docker pull {first}")).prints("Pull complete");
        self.sh(&format!("docker pull {first}")).prints("Image is up to date");
        self.sh(&format!("docker pull {second}")).prints("Already exists");
        self.sh(&format!("docker pull {}", self.lab.image("web:9"))).fails("manifest unknown");
        self.sh(&format!("docker pull --platform linux/s390x {first}")).fails("platform linux/s390x");

        let id = self.id_of(&first);
        self.sh(&format!("docker tag {} app:1", &id[7..15])).ok();
        assert_eq!(self.sh("docker images --format {{.Repository}}:{{.Tag}} 'a*'").ok(), "app:1");
        assert_eq!(self.id_of(&format!("app@{id}")), id);
        assert_eq!(self.sh("docker history --quiet --no-trunc app:1").ok(), id);
        self.sh(&format!("docker rmi {id}")).fails("must be forced");
        assert_eq!(self.sh(&format!("docker rmi {first}")).ok(), format!("Untagged: {first}"));

        // The image that loses its last name stays until a prune.
        self.sh(&format!("docker tag {second} app:1")).ok();
        assert_eq!(self.sh("docker images --quiet --no-trunc --filter dangling=true").ok(), id);
        assert!(!self.sh("docker image prune --force --filter label=other").ok().contains(&id));
        self.sh("docker image prune --force").prints(&id);
        self.sh(&format!("docker image inspect {id}")).fails("No such image");
    }

    fn pushes_after_a_login(&self, registry: &str) {
        let image = format!("{registry}/{}/app:1", self.host.name());
        self.sh(&format!("docker tag app:1 {image}")).ok();
        self.sh(&format!("docker push {image}")).fails("push access denied");
        self.sh(&format!("docker pull {image}")).fails("pull access denied");
        self.sh(&format!("docker login -u {USER} -p wrong {registry}"))
            .fails("incorrect username or password");
        self.sh(&format!("docker login -u {USER} -p {PASSWORD} {registry}")).prints("Login Succeeded");
        self.sh(&format!("docker push {image}")).prints("Pushed");
        self.sh(&format!("docker push {image}")).prints("Layer already exists");
        self.sh(&format!("docker rmi {image}")).ok();
        self.sh(&format!("docker pull {image}")).ok();
        self.sh(&format!("docker image inspect --format {{{{.Config.Env}}}} {image}")).prints("VERSION=2");
    }

    fn saves_removes_and_loads(&self) {
        let (archive, id) = (self.host.folder().join("app.tar"), self.id_of("app:1"));
        self.sh("docker tag app:1 app:2").ok();
        self.sh(&format!("docker save --output {} app", archive.display())).ok();
        self.sh("docker image prune --all --force").ok();
        assert_eq!(self.sh("docker images --quiet").ok(), "");
        let loaded = self.sh(&format!("docker load --input {}", archive.display())).ok();
        assert_eq!((loaded.as_str(), self.id_of("app:2")), ("Loaded image: app:1\nLoaded image: app:2", id));
        let (status, answer) = self.host.request("POST /images/load", "no archive");
        assert!(status == 200 && answer["errorDetail"]["message"].is_string(), "{status} {answer}");
    }

    fn creates_and_prunes_volumes(&self) {
        self.sh("docker volume create --label app=shop db").ok();
        let anonymous = self.sh("docker volume create").ok();
        assert_eq!(self.sh("docker volume ls --quiet --filter label=app=shop").ok(), "db");
        assert_eq!(self.sh("docker volume ls --quiet --filter 'name=^d.$'").ok(), "db");
        self.sh("docker volume create -o type=tmpfs -o device=tmpfs db").fails("with other options");

        // A removal does not delete the files of a file system that is mounted in the volume.
        let (data, kept) = (
            self.sh("docker volume inspect --format {{.Mountpoint}} db").ok(),
            self.host.folder().join("kept"),
        );
        let kept = kept.display();
        self.host
            .sh(&format!("mkdir {kept} {data}/sub && touch {kept}/file && mount --bind {kept} {data}/sub"))
            .ok();
        self.sh("docker volume rm db").fails("unmount it first");
        self.host.sh(&format!("umount {data}/sub && test -e {kept}/file && printf abc >{data}/file")).ok();

        let pruned = |version| self.host.request(&format!("POST /{version}/volumes/prune"), "").1;
        assert_eq!(pruned("v1.42"), json!({ "VolumesDeleted": [anonymous], "SpaceReclaimed": 0 }));
        assert_eq!(pruned("v1.41"), json!({ "VolumesDeleted": ["db"], "SpaceReclaimed": 3 }));
        self.sh("docker volume rm db").fails("volume");
        self.sh("docker volume rm --force db").ok();
    }

    fn fills_volumes_from_the_image(&self) {
        let mounts = "-v pages:/www --mount type=volume,src=empty,dst=/home,volume-nocopy -v /anonymous";
        assert_eq!(
            self.sh(&format!("docker {RUN} --rm {mounts} app ls /home /www")).ok(),
            "/home:\n\n/www:\ncgi-bin"
        );
        assert!(self.host.data_root().join("volumes/pages/_data/cgi-bin/index.cgi").exists());
        wait("the anonymous volume to go", TIMEOUT, || match self.sh("docker volume ls --quiet").ok() {
            names if names == "empty\npages" => Ok(()),
            names => Err(names),
        });

        let source = self.host.data_root().join("volumes/pages/_data");
        self.sh(&format!(
            "docker volume create -o type=none -o o=bind,ro -o device={} bound",
            source.display()
        ))
        .ok();
        self.sh(&format!("docker {RUN} --name writer -v bound:/mnt app rm /mnt/cgi-bin/index.cgi"))
            .fails("Read-only");
        self.sh("docker rm writer").ok();
        self.sh("docker volume rm bound").ok();
        assert!(source.join("cgi-bin/index.cgi").exists());
        assert_eq!(self.sh(&format!("docker {RUN} --name lister -v pages:/www app ls /www")).ok(), "cgi-bin");
        std::fs::remove_dir_all(source.join("cgi-bin")).unwrap();
        assert_eq!(self.sh("docker start --attach lister").ok(), "", "only the creation fills a volume");
        self.sh("docker rm lister").ok();

        self.sh("docker volume create -o type=none-such -o device=share -o o=password=hush broken").ok();
        let output = self.host.sh_with(self.client, &format!("docker {RUN} --rm -v broken:/mnt app true"));
        assert!(output.stderr.contains("cannot mount volume broken"), "{output}");
        assert!(!output.stderr.contains("hush") && !self.host.read_log().contains("hush"));
    }

    fn removes_a_shared_anonymous_volume_with_its_last_container(&self) {
        let volumes = || self.sh("docker volume ls --quiet").ok();
        let before = volumes();
        self.sh("docker create --name first --network none -v /anonymous -v pages:/www app
            docker create --name last --network none --volumes-from first app
            docker rm --volumes first")
            .ok();
        assert_eq!(volumes().lines().count(), before.lines().count() + 1);
        self.sh("docker rm --volumes last").ok();
        assert_eq!(volumes(), before);
    }

    /// Compose creates all containers, and then starts the one that prepares the volume.
    fn prepares_a_subpath_after_the_creation(&self) {
        let mount = json!({ "Type": "volume", "Source": "parts", "Target": "/mnt", "VolumeOptions": { "Subpath": "a" } });
        let config = json!({ "Image": "app", "Cmd": ["ls", "/mnt"], "HostConfig": { "NetworkMode": "none", "Mounts": [mount] } });
        assert_eq!(self.host.request("POST /containers/create?name=part", &config.to_string()).0, 201);
        self.sh("docker start part").fails("does not exist");
        self.sh(&format!("docker {RUN} --rm -v parts:/mnt app mkdir -p /mnt/a/b")).ok();
        assert_eq!(self.sh("docker start --attach part").ok(), "b");
        self.sh("docker rm part").ok();
        self.sh("docker volume rm parts").ok();
    }

    fn commits_containers_that_are_just_ending(&self) {
        self.sh("docker create --name brief --network none app true").ok();
        for _ in 0..10 {
            assert_eq!(self.host.request("POST /containers/brief/start", "").0, 204);
            let (status, answer) = self.host.request("POST /commit?container=brief&repo=brief", "");
            assert_eq!(status, 201, "{answer}");
            assert_eq!(self.host.request("POST /containers/brief/wait", "").0, 200);
            assert_eq!(self.host.request("DELETE /images/brief", "").0, 200);
        }
        self.sh("docker rm brief").ok();
    }

    fn imports_what_was_exported(&self) {
        let file = self.lab.folder().join("files.tar").display().to_string();
        // Scripts give an empty command to a container that they never start.
        self.sh("docker create --name exported --network none app ''").ok();
        self.sh(&format!("docker export --output {file} exported")).ok();
        self.sh("docker rm exported").ok();
        let id = self
            .sh(&format!("docker import --change 'ENV A=imported' --change 'CMD echo $A' {file} flat:1"))
            .ok();
        assert_eq!(self.sh(&format!("docker {RUN} --rm flat:1")).ok(), "imported");
        self.sh("docker rmi flat:1").prints(&id);
        assert_eq!(self.host.request("POST /images/create?fromSrc=-", "no archive").0, 400);
    }

    fn shares_a_device_across_a_restart(&self) {
        self.sh("docker volume create -o type=tmpfs -o device=tmpfs -o o=size=1m memory").ok();
        self.sh(&format!("docker {RUN} --detach --name holder -v memory:/mnt app sleep 1d")).ok();
        self.crashes_in_the_removal_of_another_holder();
        self.sh(&format!("docker {RUN} --rm -v memory:/mnt app touch /mnt/file")).ok();
        let file = self.host.data_root().join("volumes/memory/_data/file");
        assert!(file.exists());
        self.sh("docker volume rm --force memory").fails("volume is in use");
        self.sh(&format!("docker rmi --force {}", self.id_of("app"))).fails("cannot be forced");
        self.sh("docker rm --force holder").ok();
        wait("the device to be unmounted", TIMEOUT, || {
            if file.exists() { Err("it is mounted") } else { Ok(()) }
        });
    }

    fn crashes_in_the_removal_of_another_holder(&self) {
        let id = self.sh("docker create --network none -v memory:/mnt app").ok();
        self.sh(&format!("docker cp {id}:/mnt {}", self.host.folder().join("copied").display())).ok();
        self.host.kill();
        self.host.launch_with_failpoint("container: remove output");
        self.host.wait_ready();
        let output = self.host.data_root().join("containers").join(&id).join("log");
        std::fs::create_dir(&output).unwrap();
        self.sh(&format!("docker rm {id}")).fails("");
        self.host.wait_exit();
        assert!(output.exists());
        self.host.start();
        assert_eq!(self.sh("docker ps --all --format {{.Names}}").ok(), "holder");
        assert!(!output.exists());
    }

    fn takes_the_image_away_from_a_container(&self) {
        let id = self.id_of("app");
        self.sh("docker create --network none --name old app env").ok();
        self.sh("docker rmi $IMG").ok();
        self.sh("docker rmi app").fails("must force");
        let shown = || self.sh("docker ps --all --no-trunc --format {{.Image}}").ok();
        assert_eq!(shown(), "app");
        self.sh(&format!("docker pull {}", self.lab.image("web:2"))).ok();
        self.sh(&format!("docker tag {} app", self.lab.image("web:2"))).ok();
        assert_eq!(shown(), id, "the name leads to another image");
        self.sh("docker image prune --all --force").ok();
        assert_eq!(shown(), id, "the name is gone");
        self.host.sh("swarmctl image prune --all --force").ok();
        assert_eq!(self.sh("docker images --quiet --no-trunc").ok(), id);
        self.sh(&format!("docker rmi --force {id}")).ok();
        self.sh("docker start --attach old").prints("VERSION=1");
    }
}
