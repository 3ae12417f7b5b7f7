//! The differences that the proxy may make. The first entry that covers a finding counts.

use percent_encoding::percent_decode;

use super::compare::Finding::{self, Hints, Order, Refused, Spelling, Start, Trailers, Values};
use super::compare::Side::{Request, Response};
use super::generate::Exchange;
use super::message::to_bytes;

pub struct Allowed {
    pub what: &'static str,
    pub why: &'static str,
    pub covers: fn(&Finding, &Exchange) -> bool,
}

const ADDED: [&str; 4] = ["x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip"];
const FORGEABLE: [&str; 3] = ["forwarded", "proxy", "x-forwarded-port"];
const HOP_BY_HOP: [&str; 4] = ["connection", "keep-alive", "proxy-authorization", "x-hop"];

pub const ALLOWED: &[Allowed] = &[
    Allowed {
        what: "A request with conflicting lengths, a coding other than `chunked`, two hosts, a malformed line, or `.` or \
               `..` in its path gets 400.",
        why: "A task could read it as another request.",
        covers: |finding, sent| {
            sent.is_ambiguous && matches!(finding, Refused(status) if status.starts_with("400"))
        },
    },
    Allowed {
        what: "The target loses a `#fragment`.",
        why: "A fragment is not meant for servers.",
        covers: |finding, _| {
            matches!(finding, Start { side: Request, sent, arrived }
                if sent.split_once('#').is_some_and(|(rest, _)| decoded(rest) == decoded(arrived)))
        },
    },
    Allowed {
        what: "These are percent-encoded: `<`, `>`, a backtick in a path, `\"` in a query, and bytes that are not UTF-8.",
        why: "The HTTP library carries them only in this form, which browsers use too.",
        covers: |finding, _| matches!(finding, Start { side: Request, sent, arrived } if is_escaped(sent, arrived)),
    },
    Allowed {
        what: "`X-Forwarded-For`, `-Host`, `-Proto` and `X-Real-IP` are set.",
        why: "They describe the client.",
        covers: |finding, _| {
            matches!(finding, Values { side: Request, name, arrived, .. }
                if ADDED.contains(&name.as_str()) && arrived.len() == 1)
        },
    },
    Allowed {
        what: "A client's other `X-Forwarded-` headers, `Forwarded` and `Proxy` are removed.",
        why: "Tasks would believe them.",
        covers: |finding, _| {
            matches!(finding, Values { side: Request, name, arrived, .. }
                if FORGEABLE.contains(&name.as_str()) && arrived.is_empty())
        },
    },
    Allowed {
        what: "`Connection`, the headers that it names, `Keep-Alive` and `Proxy-Authorization` are not passed on.",
        why: "They belong to one connection.",
        covers: |finding, _| matches!(finding, Values { name, arrived, .. } if HOP_BY_HOP.contains(&name.as_str()) && arrived.is_empty()),
    },
    Allowed {
        what: "`Transfer-Encoding`, `TE` and the sizes of chunks can change.",
        why: "Each connection has its own framing.",
        covers: |finding, _| matches!(finding, Values { name, .. } if name == "transfer-encoding" || name == "te"),
    },
    Allowed {
        what: "Several `Cookie` headers become one.",
        why: "HTTP/2 splits them, and HTTP/1.1 allows only one.",
        covers: |finding, _| matches!(finding, Values { name, sent, arrived, .. } if name == "cookie" && *arrived == [sent.join("; ")]),
    },
    Allowed {
        what: "Names are spelled as in `X-Api-Key`, or in lower case in HTTP/2.",
        why: "Case has no meaning in a name, and keeping it would slow each request down.",
        covers: |finding, _| matches!(finding, Spelling(_)),
    },
    Allowed {
        what: "Headers with different names can change places.",
        why: "Only the order within one name has a meaning.",
        covers: |finding, _| matches!(finding, Order(_)),
    },
    Allowed {
        what: "A response without `Date` gets one.",
        why: "RFC 9110 requires that.",
        covers: |finding, _| matches!(finding, Values { side: Response, name, sent, .. } if name == "date" && sent.is_empty()),
    },
    Allowed {
        what: "In HTTP/1.1, a 304 loses its `Content-Length`.",
        why: "It has no body, and caches keep the length that they have.",
        covers: |finding, sent| {
            sent.response.start.starts_with("304")
                && matches!(finding, Values { side: Response, name, .. } if name == "content-length")
        },
    },
    Allowed {
        what: "In HTTP/2, a status loses its reason phrase.",
        why: "That version has none.",
        covers: |finding, exchange| {
            exchange.is_http2
                && matches!(finding, Start { side: Response, sent, arrived } if sent[..3] == *arrived)
        },
    },
    Allowed {
        what: "In HTTP/1.1, trailers pass only if `Trailer` announces them, and to a client only after `TE: trailers`.",
        why: "Other recipients may take them for headers.",
        covers: |finding, sent| {
            let Trailers { side, arrived } = finding else { return false };
            let is_welcome = match side {
                Request => !sent.request.values("trailer").is_empty(),
                Response if sent.is_http2 => true,
                Response => {
                    !sent.response.values("trailer").is_empty() && !sent.request.values("te").is_empty()
                }
            };
            arrived.is_empty() && !is_welcome
        },
    },
    Allowed {
        what: "`103 Early Hints` is dropped. The final response arrives.",
        why: "The HTTP library cannot send it.",
        covers: |finding, _| *finding == Hints,
    },
];

fn decoded(text: &str) -> Vec<u8> {
    percent_decode(&to_bytes(text)).collect()
}

/// Returns whether `arrived` differs only in the encoding of the listed bytes.
fn is_escaped(sent: &str, arrived: &str) -> bool {
    let mut rest = Some(arrived);
    for character in sent.chars() {
        let may_change = !character.is_ascii() || "<>`\"".contains(character);
        let encoded = format!("%{:02X}", u32::from(character));
        rest = rest.and_then(|rest| {
            rest.strip_prefix(character).or(rest.strip_prefix(&encoded).filter(|_| may_change))
        });
    }
    rest == Some("")
}
