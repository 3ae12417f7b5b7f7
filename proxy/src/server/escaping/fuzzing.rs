//! The properties of the scanners. An input is what a client sends, with or without the preface of HTTP/2.

use fuzz_target::Target;
use http::Request;
use percent_encoding::percent_decode;

use super::{HTTP2_PREFACE, Position, Scan, Scanner, http1};

pub const STREAMS: Target = Target { name: "proxy-streams", seeds, check };

fn seeds() -> Vec<Vec<u8>> {
    let seeds: [&[u8]; 4] = [
        b"\r\nGET /`?\"\xff HTTP/1.1\r\nHost: <\r\n\r\nGET /< HTTP/1.1\n\n",
        b"\0\0\x07\x01\x05\0\0\0\x01\x82\x86\x04\x03/?\"\0\0\x01\0\0\0\0\0\x01<",
        b"\0\0\x0d\x01\x2d\0\0\0\x01\x01\0\0\0\0\0\x44\x84\x63\xff\xf9\xff\0",
        b"\0\0\x0b\x01\x05\0\0\0\x01\x20\0\x05:path\x02/>",
    ];
    seeds.map(Vec::from).into()
}

fn check(input: &[u8]) -> Option<()> {
    let over_http2 = [HTTP2_PREFACE, input].concat();
    for sent in [input, &over_http2] {
        assert_eq!(scanned(sent, 1), scanned(sent, usize::MAX), "the size of the packets matters");
    }

    // An escape that the client has begun could end in one of ours.
    if !input.contains(&b'%') && !input.starts_with(HTTP2_PREFACE) {
        assert_eq!(Vec::from_iter(percent_decode(&scanned(input, usize::MAX))), input);
    }
    Some(())
}

/// Returns what hyper would read, if no request had a body.
fn scanned(sent: &[u8], packet_bytes: usize) -> Vec<u8> {
    let scanner = Scanner::default();
    let mut held = Vec::new();
    let mut output = Vec::new();

    for packet in sent.chunks(packet_bytes) {
        held.extend(packet);
        loop {
            let Scan { unchanged, replaced, replacement } = scanner.scan(&held);
            output.extend(held.drain(..unchanged + replaced).take(unchanged).chain(replacement));

            let has_head = matches!(*scanner.position.lock(), Position::Http1(http1::Position::AfterHead));
            if has_head {
                scanner.follow(&Request::new(String::new()));
            }
            if unchanged + replaced == 0 {
                break;
            }
        }
    }
    [output, held].concat()
}
