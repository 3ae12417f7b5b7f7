//! Finds the keys with which a user leaves a terminal, in its input.

pub const DEFAULT: &str = "ctrl-p,ctrl-q";
const MAX_KEYS: usize = 16;

#[derive(Debug, thiserror::Error)]
#[error(
    "invalid detach keys {0:?}: expected up to {MAX_KEYS} keys such as ctrl-a,x, each a character, DEL, or ctrl- with a \
     letter or one of @ [ \\ ] ^ _"
)]
pub struct Error(String);

#[derive(Clone, Debug)]
pub struct Scanner {
    keys: Vec<u8>,
    /// The end of the input so far, which is held back since it may be the beginning of the keys.
    held: Vec<u8>,
}

impl Scanner {
    /// Reads a list such as `ctrl-a,x`. An empty one means Docker's default.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let names = if text.is_empty() { DEFAULT } else { text }.split(',');
        let keys = names.map(key).collect::<Option<Vec<_>>>().filter(|keys| keys.len() <= MAX_KEYS);
        Ok(Self { keys: keys.ok_or_else(|| Error(text.to_owned()))?, held: Vec::new() })
    }

    /// Returns the bytes for the process, and whether the keys were typed after them.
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

    /// The bytes that are held back when the input ends.
    pub fn into_rest(self) -> Vec<u8> {
        self.held
    }
}

fn key(name: &str) -> Option<u8> {
    match name.as_bytes() {
        [key] => Some(*key),
        b"DEL" => Some(0x7f),
        [b'c', b't', b'r', b'l', b'-', key @ (b'@'..=b'_' | b'a'..=b'z')] => Some(key & 0x1f),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_read_by_their_names() {
        let keys = |text| Scanner::parse(text).ok().map(|parsed| parsed.keys);
        assert_eq!(keys(""), Some(vec![16, 17]));
        assert_eq!(keys("ctrl-@,ctrl-_,ctrl-A,x,DEL"), Some(vec![0, 31, 1, b'x', 127]));
        assert_eq!(["ctrl-1", "a,,b", "ä", "escape"].map(keys), [None, None, None, None]);
    }

    proptest::proptest! {
        #[test]
        fn all_input_before_the_keys_is_passed_however_it_is_cut(input in "[abc]{0,30}", size in 1..5usize) {
            let (mut keys, mut passed, mut is_found) = (Scanner::parse("a,a,b").unwrap(), Vec::new(), false);
            for part in input.as_bytes().chunks(size) {
                if !is_found {
                    let data;
                    (data, is_found) = keys.scan(part);
                    passed.extend(data);
                }
            }
            passed.extend(if is_found { Vec::new() } else { keys.into_rest() });
            proptest::prop_assert_eq!(is_found, input.contains("aab"));
            proptest::prop_assert_eq!(&passed[..], input.split("aab").next().unwrap().as_bytes());
        }
    }
}
