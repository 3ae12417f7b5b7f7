//! The public keys by which an SFTP server is recognised.

use crate::error::{Error, ErrorKind};
use crate::process::Call;

/// Finds the keys in a `.pub` file, or in lines of `known_hosts`. Each result is a type and a key.
pub(crate) fn parse(text: &str) -> Vec<String> {
    let key_in = |line: &str| {
        let words = Vec::from_iter(line.split_whitespace());
        let is_type = |word: &str| word.starts_with("ssh-") || word.starts_with("ecdsa-");
        words
            .windows(2)
            .find(|pair| is_type(pair[0]) && pair[1].starts_with("AAAA"))
            .map(|pair| pair.join(" "))
    };

    // A marker such as `@revoked` says that the line holds no key of the host.
    let lines =
        text.trim_start_matches('\u{feff}').lines().filter(|line| !line.trim().starts_with(['#', '@']));
    lines.filter_map(key_in).collect()
}

/// Asks the server, and believes it.
pub(crate) async fn scan(host: &str, port: u16) -> Result<Vec<String>, Error> {
    let mut call = Call::new("ssh-keyscan");
    call.command.args(["-T", "20", "-p", &port.to_string(), host]);

    let keys = match call.output().await {
        Ok(output) => parse(&String::from_utf8_lossy(&output)),
        Err(error) if error.kind == ErrorKind::NotInstalled => return Err(error),
        Err(_) => Vec::new(),
    };
    if keys.is_empty() {
        return Err(Error::new(
            ErrorKind::Unreachable,
            format!("no SSH server answers on port {port} of {host}"),
        ));
    }
    Ok(keys)
}
