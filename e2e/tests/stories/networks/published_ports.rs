//! Published ports. The last host of each lab is no node: it stands for the world outside.

mod availability;
mod host;
pub mod host_mode;
mod ingress_network;
pub mod mesh;

use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use e2e::{Host, Lab, TIMEOUT, TaskProcess, TaskRow, wait};

/// The time after which a client gives up, where an answer is expected.
const ANSWER: Duration = Duration::from_secs(10);
/// The time for which a client waits for an answer that must not come.
const SILENCE: Duration = Duration::from_millis(500);

/// Returns a swarm and one more host, all with IPv4 and IPv6.
pub fn lab(story: &str, managers: u8, workers: u8, init: &str) -> Lab {
    let mut lab = Lab::swarm_with(story, managers, workers, init);
    lab.add_host();
    for host in lab.hosts() {
        host.sh(&format!("ip address add {}/64 dev eth0 nodad", addresses(host)[1])).ok();
    }
    lab
}

fn nodes(lab: &Lab) -> &[Host] {
    lab.hosts().split_last().unwrap().1
}

fn outside(lab: &Lab) -> &Host {
    lab.hosts().last().unwrap()
}

fn addresses(host: &Host) -> [IpAddr; 2] {
    [host.addr().into(), Ipv6Addr::new(0xfd77, 0, 0, 0, 0, 0, 0, host.addr().octets()[3].into()).into()]
}

fn at(host: &Host, port: u16) -> SocketAddr {
    (host.addr(), port).into()
}

/// Creates a service of the web image without waiting.
fn order(lab: &Lab, name: &str, flags: &str) -> e2e::Output {
    lab.host(1).sh(&format!("swarmctl service create --detach --name {name} {flags} $IMG"))
}

/// Creates a service of the web image with one task, on h2.
fn create(lab: &Lab, name: &str, flags: &str) -> TaskRow {
    order(lab, name, &format!("--constraint node.hostname==h2 {flags}")).ok();
    lab.host(1).wait_running(name, 1).remove(0)
}

fn update(lab: &Lab, name: &str, flags: &str) -> e2e::Output {
    lab.host(1).sh(&format!("swarmctl service update --detach --update-monitor 1s {flags} {name}"))
}

/// Requests a page over HTTP, and returns the whole response.
pub(crate) fn get_within(bound: Duration, to: SocketAddr, path: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&to, bound)?;
    stream.set_read_timeout(Some(ANSWER))?;
    write!(stream, "GET {path} HTTP/1.0\r\nConnection: close\r\n\r\n")?;
    io::read_to_string(stream)
}

/// Waits until the port leads to the web server of the task, and returns the page.
#[track_caller]
fn wait_page(client: &Host, to: SocketAddr, task: &TaskRow) -> String {
    wait(&format!("{} to get the page of {} from {to}", client.name(), task.name), TIMEOUT, || {
        match client.in_netns(|| get_within(SILENCE, to, "/")) {
            Ok(page) if page.contains(&task.id[..12]) => Ok(page),
            other => Err(format!("{other:?}")),
        }
    })
}

#[track_caller]
fn wait_failure(client: &Host, to: SocketAddr, kind: io::ErrorKind) {
    wait(&format!("{kind} from {to} for {}", client.name()), TIMEOUT, || {
        match client.in_netns(|| TcpStream::connect_timeout(&to, SILENCE)) {
            Err(error) if error.kind() == kind => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
}

#[track_caller]
fn wait_refused(client: &Host, to: SocketAddr) {
    wait_failure(client, to, io::ErrorKind::ConnectionRefused);
}

#[track_caller]
fn wait_dropped(client: &Host, to: SocketAddr) {
    wait_failure(client, to, io::ErrorKind::TimedOut);
}

/// Starts TCP and UDP servers in the task, which answer each message with its sender and its length.
fn start_mirror(task: TaskProcess, address: &str) {
    let answer = |from: SocketAddr, length| {
        format!("{} {length}", SocketAddr::new(from.ip().to_canonical(), from.port()))
    };
    let (tcp, udp) =
        task.in_netns(|| (TcpListener::bind(address).unwrap(), UdpSocket::bind(address).unwrap()));
    std::thread::spawn(move || {
        while let Ok((mut stream, from)) = tcp.accept() {
            std::thread::spawn(move || {
                let mut message = [0; 64];
                while let Ok(length @ 1..) = stream.read(&mut message) {
                    let _ = stream.write_all(answer(from, length).as_bytes());
                }
            });
        }
    });
    std::thread::spawn(move || {
        let mut message = vec![0; 1 << 16];
        while let Ok((length, from)) = udp.recv_from(&mut message) {
            let _ = udp.send_to(answer(from, length).as_bytes(), from);
        }
    });
}

/// The address of a client, and the one that the mirror has seen.
#[derive(Debug)]
struct Reflection {
    own: SocketAddr,
    seen: SocketAddr,
}

fn reflection(own: SocketAddr, answer: &[u8], sent: usize) -> Reflection {
    let answer = String::from_utf8_lossy(answer);
    let (seen, length) = answer.split_once(' ').unwrap_or_else(|| panic!("{own} got {answer:?}"));
    assert_eq!(length, sent.to_string());
    Reflection { own, seen: seen.parse().unwrap() }
}

#[track_caller]
fn connect(to: SocketAddr) -> TcpStream {
    TcpStream::connect_timeout(&to, ANSWER).unwrap_or_else(|error| panic!("{to}: {error}"))
}

#[track_caller]
fn ask(mut stream: &TcpStream) -> Reflection {
    let mut answer = [0; 128];
    stream.set_read_timeout(Some(ANSWER)).unwrap();
    stream.write_all(b"?").unwrap();
    let length = stream.read(&mut answer).unwrap_or_else(|error| panic!("{stream:?}: {error}"));
    reflection(stream.local_addr().unwrap(), &answer[..length], 1)
}

#[track_caller]
fn ask_udp(to: SocketAddr, bytes: usize) -> Reflection {
    let socket = UdpSocket::bind(if to.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).unwrap();
    let mut answer = [0; 128];
    socket.connect(to).unwrap();
    socket.set_read_timeout(Some(ANSWER)).unwrap();
    let mut exchange = || socket.send(&vec![0; bytes]).and_then(|_| socket.recv(&mut answer));
    let length = match exchange() {
        // IPv6 routers do not fragment. They tell the sender the MTU instead.
        Err(error) if to.is_ipv6() && error.raw_os_error() == Some(nix::libc::EMSGSIZE) => exchange(),
        first => first,
    };
    let length = length.unwrap_or_else(|error| panic!("{bytes} bytes to {to}: {error}"));
    reflection(socket.local_addr().unwrap(), &answer[..length], bytes)
}

/// Checks TCP and UDP from the client's namespace to a mirror.
#[track_caller]
fn assert_client_is_seen(client: &Host, to: SocketAddr) {
    for Reflection { own, seen } in client.in_netns(|| [ask(&connect(to)), ask_udp(to, 1), ask_udp(to, 4000)])
    {
        assert!(own == seen || own.ip().is_loopback(), "{to} sees {seen} instead of {own}");
    }
}

/// Checks all addresses of a node from the node itself and from outside.
#[track_caller]
fn assert_all_addresses_answer(lab: &Lab, node: &Host, port: u16) {
    for address in addresses(node) {
        assert_client_is_seen(outside(lab), (address, port).into());
        assert_client_is_seen(node, (address, port).into());
    }
    for localhost in ["127.0.0.1", "[::1]"] {
        assert_client_is_seen(node, format!("{localhost}:{port}").parse().unwrap());
    }
}

#[track_caller]
fn wait_text(host: &Host, command: &str, text: &str) {
    wait(&format!("{command:?} to say {text:?}"), TIMEOUT, || {
        let output = host.sh(command);
        if output.stdout.contains(text) || output.stderr.contains(text) { Ok(()) } else { Err(output) }
    });
}
