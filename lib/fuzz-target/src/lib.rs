//! Describes what must hold for every input of a parser. The tests and the fuzzer check the same description, the
//! tests with a few hundred inputs. See `docs/internals/testing.md`.

#[cfg(feature = "proptest")]
mod mutation;

pub struct Target {
    pub name: &'static str,
    /// Makes valid inputs, from which all others are derived.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// Parses an input, and panics if a property does not hold. `None`: the parser has refused the input.
    pub check: fn(&[u8]) -> Option<()>,
}

impl Target {
    /// Returns the seeds. Panics if the parser refuses one, since the properties would then remain unchecked.
    pub fn checked_seeds(&self) -> Vec<Vec<u8>> {
        let seeds = (self.seeds)();
        for seed in &seeds {
            assert!((self.check)(seed).is_some(), "{} refuses the seed {}", self.name, seed.escape_ascii());
        }
        seeds
    }
}

/// Makes seeds from texts.
pub fn texts(texts: &[impl AsRef<str>]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_ref().into()).collect()
}

/// Makes seeds from a text in UTF-8 and in both forms of UTF-16, each with a byte order mark.
pub fn encodings(text: &str) -> Vec<Vec<u8>> {
    let marked = format!("\u{feff}{text}");
    let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
    vec![marked.as_bytes().into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
}
