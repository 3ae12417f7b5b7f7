//! A request or a response as its bytes spell it. No library reads these, since it would hide differences.
//!
//! A text has one character for each byte, as in Latin-1.

use std::fmt::Write as _;

pub type Field = (String, String);

#[derive(Clone, Debug, Default)]
pub struct Message {
    /// The method and the target, or the status and its reason.
    pub start: String,
    pub fields: Vec<Field>,
    pub body: String,
    pub trailers: Vec<Field>,
    /// A response has followed `103 Early Hints`.
    pub has_hints: bool,
}

const HINTS: &str = "HTTP/1.1 103 Early Hints\r\nLink: </a.css>; rel=preload\r\n\r\n";
const CHUNK_BYTES: usize = 9000;

pub fn to_bytes(text: &str) -> Vec<u8> {
    text.chars().map(|character| u8::try_from(character).unwrap()).collect()
}

pub fn to_text(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

impl Message {
    pub fn values(&self, name: &str) -> Vec<String> {
        let named = self.fields.iter().filter(|(other, _)| other.eq_ignore_ascii_case(name));
        named.map(|(_, value)| value.clone()).collect()
    }

    pub fn is_chunked(&self) -> bool {
        !self.values("transfer-encoding").is_empty()
    }

    pub fn as_request(&self) -> Vec<u8> {
        self.with_first_line(&format!("{} HTTP/1.1", self.start))
    }

    pub fn as_response(&self) -> Vec<u8> {
        self.with_first_line(&format!("{}HTTP/1.1 {}", if self.has_hints { HINTS } else { "" }, self.start))
    }

    fn with_first_line(&self, line: &str) -> Vec<u8> {
        let mut bytes = to_bytes(&format!("{line}\r\n{}", section(&self.fields)));
        let body = to_bytes(&self.body);
        if !self.is_chunked() {
            return [bytes, body].concat();
        }

        for chunk in body.chunks(CHUNK_BYTES) {
            bytes.extend([format!("{:x}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat());
        }
        [bytes, to_bytes(&format!("0\r\n{}", section(&self.trailers)))].concat()
    }

    /// Returns `None` until the request is complete.
    pub fn parse_request(bytes: &[u8]) -> Option<Self> {
        let (mut request, rest) = Self::parse_head(bytes)?;
        request.start = request.start.rsplit_once(' ')?.0.into();

        let length = request.values("content-length").first().map_or(Ok(0), |length| length.parse()).ok()?;
        if request.is_chunked() {
            request.read_chunks(rest)?;
        } else {
            request.body = to_text(rest.get(..length)?);
        }
        Some(request)
    }

    /// `bytes` are all that has come until the connection was closed.
    pub fn parse_response(bytes: &[u8]) -> Option<Self> {
        let (mut response, rest) = Self::parse_head(bytes)?;
        response.start = response.start.split_once(' ')?.1.trim_end().into();
        if response.start.starts_with("103") {
            return Some(Self { has_hints: true, ..Self::parse_response(rest)? });
        }

        if response.is_chunked() && !rest.is_empty() {
            response.read_chunks(rest)?;
        } else {
            response.body = to_text(rest);
        }
        Some(response)
    }

    fn parse_head(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (head, rest) = split(bytes, b"\r\n\r\n")?;
        let head = to_text(head);
        let (start, fields) = head.split_once("\r\n").unwrap_or((&head, ""));
        Some((Self { start: start.into(), fields: parse_fields(fields), ..Self::default() }, rest))
    }

    fn read_chunks(&mut self, mut rest: &[u8]) -> Option<()> {
        loop {
            let (size, data) = split(rest, b"\r\n")?;
            let size = usize::from_str_radix(&to_text(size), 16).ok()?;
            if size == 0 {
                self.trailers = parse_fields(&to_text(data));
                return rest.ends_with(b"\r\n\r\n").then_some(());
            }
            self.body += &to_text(data.get(..size)?);
            rest = data.get(size + 2..)?;
        }
    }
}

pub fn parse_fields(lines: &str) -> Vec<Field> {
    let fields = lines.split("\r\n").filter_map(|line| line.split_once(':'));
    fields.map(|(name, value)| (name.into(), value.trim_matches([' ', '\t']).into())).collect()
}

fn section(fields: &[Field]) -> String {
    let mut text = String::new();
    for (name, value) in fields {
        write!(text, "{name}: {value}\r\n").unwrap();
    }
    text + "\r\n"
}

fn split<'a>(bytes: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let at = memchr::memmem::find(bytes, separator)?;
    Some((&bytes[..at], &bytes[at + separator.len()..]))
}
