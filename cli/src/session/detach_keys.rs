//! The option `--detach-keys`: the keys with which the user leaves a terminal and lets its process run on.

use clap::Args;

#[derive(Clone, Debug, Args)]
pub struct DetachKeys {
    /// Keys that leave the container's terminal and let its program run on
    #[arg(long, value_name = "KEYS", default_value = "ctrl-p,ctrl-q", value_parser = parse)]
    detach_keys: Keys,
}

#[derive(Clone, Debug)]
struct Keys {
    names: String,
    /// Never empty.
    bytes: Vec<u8>,
}

fn parse(text: &str) -> Result<Keys, String> {
    let byte = |key: &str| match (key.as_bytes(), key.strip_prefix("ctrl-").map(str::as_bytes)) {
        ([byte], _) => Ok(*byte),
        (_, Some([byte @ (b'a'..=b'z' | b'@' | b'['..=b'_')])) => Ok(byte & 0x1f),
        _ => Err(format!("{key:?} is no key: expected a character, or ctrl- with one of a-z @ [ \\ ] ^ _")),
    };
    Ok(Keys { names: text.to_owned(), bytes: text.split(',').map(byte).collect::<Result<_, _>>()? })
}

impl DetachKeys {
    /// The keys as the API takes them. The daemon would otherwise act on its default.
    pub fn names(&self) -> &str {
        &self.detach_keys.names
    }

    pub(super) fn scanner(&self) -> Scanner<'_> {
        Scanner { keys: &self.detach_keys.bytes, held: Vec::new() }
    }
}

pub(super) struct Scanner<'a> {
    keys: &'a [u8],
    /// The last keys, which may still become the whole sequence.
    held: Vec<u8>,
}

impl Scanner<'_> {
    /// Returns the input that the process gets, and whether the sequence has followed it.
    pub fn scan(&mut self, input: &[u8]) -> (Vec<u8>, bool) {
        let mut passed = Vec::with_capacity(input.len());
        for byte in input {
            self.held.push(*byte);
            while !self.keys.starts_with(&self.held) {
                passed.push(self.held.remove(0));
            }
            if self.held == self.keys {
                return (passed, true);
            }
        }
        (passed, false)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn keys_have_dockers_names() {
        assert_eq!(parse("ctrl-p,ctrl-q,x,ctrl-@,ctrl-_").unwrap().bytes, [16, 17, b'x', 0, 31]);
        for wrong in ["", "ctrl-", "ctrl-1", "alt-x", "a,,b", "é"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }

    proptest! {
        #[test]
        fn all_input_before_the_sequence_is_passed(keys in "[ab]{1,3}", input in "[abc]{0,12}", size in 1..5_usize) {
            let (mut scanner, mut passed) = (Scanner { keys: keys.as_bytes(), held: Vec::new() }, Vec::new());
            let detached = input.as_bytes().chunks(size).any(|chunk| {
                let (part, detached) = scanner.scan(chunk);
                passed.extend(part);
                detached
            });
            if !detached {
                passed.extend(scanner.held);
            }
            let before = input.split_once(&keys).map(|(before, _)| before);
            prop_assert_eq!((&passed[..], detached), (before.unwrap_or(&input).as_bytes(), before.is_some()));
        }
    }
}
