//! Devices of the Container Device Interface, seccomp profiles and capabilities.

use std::fs;

use engine::Verdict;
use engine::runtime::{ContainerConfig, Mount, MountKind, Runtime};
use rustix::fs::{XattrFlags, setxattr};

use crate::node::Node;

#[tokio::test(flavor = "multi_thread")]
async fn a_cdi_device_brings_its_nodes_mounts_variables_hooks_and_groups() {
    let node = Node::start().await;
    let (directory, root) = (&node.config.cdi_dirs[0], node.place.root.display());
    fs::create_dir_all(directory).unwrap();
    fs::write(node.place.root.join("library"), "library\n").unwrap();
    let file = format!(
        "cdiVersion: 0.7.0
kind: example.com/gpu
containerEdits:
  env: [DRIVER=7]
  mounts: [{{hostPath: {root}/library, containerPath: /lib/gpu.so, options: [ro, nosuid, nodev, bind]}}]
  hooks: [{{hookName: createRuntime, path: /bin/busybox, args: [touch, {root}/hooked]}}]
devices:
- name: '0'
  containerEdits:
    deviceNodes: [{{path: /dev/gpu0, hostPath: /dev/zero}}]
    additionalGids: [44]
"
    );
    fs::write(directory.join("gpu.yaml"), file).unwrap();
    fs::write(directory.join("damaged.yaml"), "kind: [").unwrap();
    let with = |name: &str| ContainerConfig {
        cdi_devices: vec![format!("example.com/gpu={name}")],
        ..node.script(name, "echo $DRIVER; cat /lib/gpu.so; head -c 3 /dev/gpu0 | wc -c; id -G")
    };
    assert_eq!(node.stdout_of(&with("0")).await, "7\nlibrary\n3\n0 44\n");
    assert!(node.place.root.join("hooked").exists());
    let error = node.runtime().create(&with("1")).await.unwrap_err();
    let text = error.to_string();
    assert!(text.contains("which has example.com/gpu=0 in") && text.contains("damaged.yaml"), "{text}");
    assert_eq!((error.verdict(), text.lines().count()), (Verdict::Reject, 1));
    node.runtime().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_own_seccomp_profile_replaces_the_default() {
    let node = Node::start().await;
    let profile = r#"{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [
        {"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO", "errnoRet": 28, "excludes": {"caps": ["CAP_SYS_NICE"]}}]}"#;
    let mut config = node.script("confined", "mkdir /a 2>&1; true");
    (config.seccomp_profile, config.resources.swappiness) = (Some(profile.to_owned()), Some(10));
    assert!(node.stdout_of(&config).await.ends_with("No space left on device\n"));
    (config.id, config.cap_add) = ("excluded".into(), vec!["SYS_NICE".into()]);
    assert_eq!(node.stdout_of(&config).await, "");
    node.runtime().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_has_only_the_capabilities_of_a_file_even_without_new_privileges() {
    let node = Node::start().await;
    let source = node.place.root.join("grep");
    fs::copy("/bin/busybox", &source).unwrap();
    // Revision 2 with the effective flag, and CAP_NET_BIND_SERVICE as the permitted set.
    let capability = [0x0200_0001_u32, 1 << 10, 0, 0, 0].map(u32::to_le_bytes).concat();
    setxattr(&source, "security.capability", &capability, XattrFlags::empty()).unwrap();
    let kind = MountKind::Bind {
        source,
        propagation: Default::default(),
        recursive: true,
        options: Default::default(),
    };
    let config = ContainerConfig {
        user: "web".into(),
        no_new_privileges: true,
        mounts: vec![Mount { target: "/grep".into(), read_only: true, kind }],
        ..node.script("file", "")
    };
    for (id, program, expected) in [("file", "/grep", "400"), ("plain", "grep", "000")] {
        let command = [program, "CapEff", "/proc/self/status"].map(str::to_owned).into();
        let config = ContainerConfig { id: id.into(), command, args: Vec::new(), ..config.clone() };
        assert_eq!(node.stdout_of(&config).await, format!("CapEff:\t0000000000000{expected}\n"));
    }
    node.runtime().shutdown().await;
}
