//! The option `--detach-keys`: the keys with which the user leaves a terminal and lets its process run on.

use clap::Args;
use docker_json::detach_keys::{self, Scanner};

#[derive(Clone, Debug, Args)]
pub struct DetachKeys {
    /// Key sequence that detaches from the container and leaves it running
    #[arg(long, value_name = "KEYS", default_value = detach_keys::DEFAULT, value_parser = parse)]
    detach_keys: Keys,
}

#[derive(Clone, Debug)]
struct Keys {
    names: String,
    scanner: Scanner,
}

fn parse(text: &str) -> Result<Keys, detach_keys::Error> {
    Ok(Keys { names: text.to_owned(), scanner: Scanner::parse(text)? })
}

impl DetachKeys {
    /// The keys as the API takes them. The daemon would otherwise act on its default.
    pub fn names(&self) -> &str {
        &self.detach_keys.names
    }

    pub(super) fn scanner(&self) -> Scanner {
        self.detach_keys.scanner.clone()
    }
}
