//! Tells a node which access token has sent the request in a tunnel, so that an exec can end with that token.

use futures_util::StreamExt as _;
use futures_util::stream;
use proto::model::TokenId;
use proto::requests::Chunk;
use proto::tunnel::TOKEN_HEADER;

use crate::infra::chunks::Chunks;

/// The header follows the request line, so it comes before one of the same name that the client has sent.
pub(super) fn insert(request: Chunks, token: &TokenId) -> Chunks {
    let mut header = Some(format!("{TOKEN_HEADER}: {token}\r\n"));

    let mut split = move |mut chunk: Chunk| {
        let end_of_line = header.as_ref().and_then(|_| chunk.data.iter().position(|byte| *byte == b'\n'));
        let Some((end, header)) = end_of_line.and_then(|end| Some((end, header.take()?))) else {
            return vec![Ok(chunk)];
        };

        let line = Chunk { data: chunk.data.split_to(end + 1), ..Chunk::default() };
        vec![Ok(line), Ok(Chunk { data: header.into(), ..Chunk::default() }), Ok(chunk)]
    };
    request
        .flat_map(move |chunk| stream::iter(chunk.map_or_else(|error| vec![Err(error)], &mut split)))
        .boxed()
}

#[cfg(test)]
mod tests {
    use futures_util::TryStreamExt as _;

    use super::*;
    use crate::infra::chunks;

    #[tokio::test]
    async fn the_header_follows_the_first_line_however_the_request_is_split() {
        let request = b"POST /exec HTTP/1.1\r\nHost: node\r\n\r\n";
        for at in 0..=request.len() {
            let parts = chunks::split(&request[..at]).chain(chunks::split(&request[at..])).boxed();
            let sent: Vec<Chunk> = insert(parts, &"t1".into()).try_collect().await.unwrap();

            let sent = Vec::from_iter(sent.into_iter().flat_map(|chunk| chunk.data));
            assert_eq!(sent, b"POST /exec HTTP/1.1\r\nswarm-token-id: t1\r\nHost: node\r\n\r\n", "{at}");
        }
    }
}
