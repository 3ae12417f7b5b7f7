//! Reads the fields that a dialog has sent: the public ones from the address, and the private ones from the body.

use std::time::Duration;

use http_body_util::{BodyExt as _, Limited};
use hyper::body::Body as _;
use percent_encoding::percent_decode;
use proto::model::Sensitive;
use tonic::Status;
use tonic::body::Body;

use crate::address::Address;
use crate::api::{Api, Result};

/// The largest config fits, with each byte escaped.
const MAX_BODY_BYTES: usize = 4 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Form {
    pub address: Address,
    body: Sensitive<Vec<u8>>,
}

impl Form {
    pub fn new(address: Address, body: Vec<u8>) -> Self {
        Self { address, body: Sensitive::new(body) }
    }

    pub async fn read(api: &Api, address: Address, body: Body) -> Result<Self> {
        // A stranger must not make the manager hold megabytes.
        if !body.is_end_stream() {
            api.user().await?;
        }

        let body = tokio::time::timeout(BODY_TIMEOUT, Limited::new(body, MAX_BODY_BYTES).collect())
            .await
            .map_err(|_| Status::invalid_argument("the form has not arrived within a minute: try again"))?
            .map_err(|_| {
                Status::invalid_argument("the form is incomplete, or has more than 1,000 KiB of data")
            })?;
        Ok(Self::new(address, body.to_bytes().into()))
    }

    /// A public field. A missing one is empty.
    pub fn get(&self, name: &str) -> &str {
        self.address.get(name)
    }

    /// A private field, byte for byte.
    pub fn bytes(&self, name: &str) -> Option<Sensitive<Vec<u8>>> {
        let mut fields = self.body.expose().split(|byte| *byte == b'&');
        let value = fields.find_map(|field| field.strip_prefix(name.as_bytes())?.strip_prefix(b"="))?;
        Some(Sensitive::new(percent_decode(value).collect()))
    }

    /// A private field that was typed.
    pub fn text(&self, name: &str) -> Result<String> {
        let text = self.bytes(name).and_then(|bytes| String::from_utf8(bytes.into_inner()).ok());
        text.ok_or_else(|| Status::invalid_argument(format!("the field {name} is missing, or is not UTF-8")))
    }
}

#[cfg(test)]
mod tests {
    use percent_encoding::{NON_ALPHANUMERIC, percent_encode};

    use super::*;

    proptest::proptest! {
        #[test]
        fn any_bytes_arrive_unchanged(bytes: Vec<u8>) {
            let body = format!("files=other&file={}", percent_encode(&bytes, NON_ALPHANUMERIC));
            let form = Form::new(Address::default(), body.into_bytes());

            assert_eq!(form.bytes("file"), Some(Sensitive::new(bytes)));
            assert_eq!(form.bytes("text"), None);
        }
    }
}
