//! Changes the settings of a host's network card that the `ip` of Debian 12 does not know.

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketType, recv, send, socket};

use super::Host;

const SET_LINK: u16 = 19;
const REQUEST_WITH_ANSWER: u16 = 5;
/// The largest packets that the device sends and coalesces, for IPv6 and for IPv4.
const SIZE_ATTRIBUTES: [u16; 4] = [41, 58, 63, 64];
/// Where the answer has its error number.
const ERROR: std::ops::Range<usize> = 16..20;

impl Host {
    /// Lets `eth0` send and receive packets of this size before they are segmented. Above 64 KiB, that is BIG TCP.
    ///
    /// # Panics
    ///
    /// Panics if the kernel refuses.
    pub fn set_gso_max_size(&self, bytes: u32) {
        let index: u32 =
            self.sh("ip -o link show eth0 | cut -d: -f1").ok().parse().expect("an index is a number");

        let mut link = [0, index, 0, 0].map(u32::to_ne_bytes).concat();
        for attribute in SIZE_ATTRIBUTES {
            link.extend([8, attribute].map(u16::to_ne_bytes).concat());
            link.extend(bytes.to_ne_bytes());
        }
        let length = (16 + link.len() as u32).to_ne_bytes();
        let kind = [SET_LINK, REQUEST_WITH_ANSWER].map(u16::to_ne_bytes).concat();
        let request = [&length[..], &kind, &[0; 8], &link].concat();

        let mut answer = [0; 256];
        let exchanged = self.in_netns(|| {
            let netlink = socket(AddressFamily::NETLINK, SocketType::RAW, None)?;
            send(&netlink, &request, SendFlags::empty())?;
            recv(&netlink, &mut answer, RecvFlags::empty())
        });
        assert!(exchanged.is_ok() && answer[ERROR] == [0; 4], "{exchanged:?}: {:?}", &answer[ERROR]);
    }
}
