//! Decodes text files as the editors of all systems save them: with any line ends, in UTF-8 or UTF-16, with or without
//! a byte order mark.
//!
//! Other encodings cannot be told apart by the content, so they are refused.

/// Decodes the content of a file, whose lines end with `\n` in the result. The error does not name the file.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    let text = match bytes {
        [0xef, 0xbb, 0xbf, text @ ..] => utf8(text),
        [0xff, 0xfe, text @ ..] => utf16(text, u16::from_le_bytes),
        [0xfe, 0xff, text @ ..] => utf16(text, u16::from_be_bytes),
        // Each ASCII character has a zero byte in UTF-16, and no text in UTF-8 has any.
        [1..=0xff, 0, ..] => utf16(bytes, u16::from_le_bytes),
        [0, 1..=0xff, ..] => utf16(bytes, u16::from_be_bytes),
        _ => utf8(bytes),
    }?;
    if text.contains('\0') {
        return Err("it has zero bytes: expected a text file".into());
    }
    // Old editors end lines with a carriage return alone, and converting the line ends twice doubles it.
    let end = if text.contains('\n') { '\n' } else { '\r' };
    let lines: Vec<&str> = text.split(end).map(|line| line.trim_end_matches('\r')).collect();
    Ok(lines.join("\n"))
}

fn utf8(bytes: &[u8]) -> Result<String, String> {
    str::from_utf8(bytes).map(str::to_owned).map_err(|error| {
        let before = &bytes[..error.valid_up_to()];
        let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
        format!("line {line} is not in UTF-8: save the file in that encoding")
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (units, rest) = bytes.as_chunks::<2>();
    let text: Result<String, _> = char::decode_utf16(units.iter().map(|bytes| unit(*bytes))).collect();
    match text {
        Ok(text) if rest.is_empty() => Ok(text),
        _ => Err("it looks like UTF-16, but is damaged: save it in UTF-8".into()),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// `text` in all encodings that are recognised.
    fn encoded(text: &str) -> Vec<Vec<u8>> {
        let marked = format!("\u{feff}{text}");
        let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
            text.encode_utf16().flat_map(bytes).collect()
        };
        vec![
            text.into(),
            marked.clone().into(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
            utf16(text, u16::to_le_bytes),
            utf16(text, u16::to_be_bytes),
        ]
    }

    proptest! {
        #[test]
        fn encodings_and_line_ends_make_no_difference(
            first in "[A-Z]{1,5}=[a-zäß€😀 ]{0,9}",
            others in proptest::collection::vec("[A-Za-zäß€😀= ]{0,9}", 1..4),
        ) {
            let clean = [vec![first], others].concat().join("\n");
            for end in ["\n", "\r\n", "\r", "\r\r\n"] {
                for bytes in encoded(&clean.replace('\n', end)) {
                    prop_assert_eq!(decode(&bytes), Ok(clean.clone()));
                }
            }
        }
    }

    #[test]
    fn other_encodings_are_refused() {
        let refused = decode(b"A=1\nB=caf\xe9\n").unwrap_err();
        assert_eq!(refused, "line 2 is not in UTF-8: save the file in that encoding");
        assert!(decode(b"\xff\xfeA").unwrap_err().contains("UTF-16"));
        assert!(decode(b"ab\0c").unwrap_err().contains("zero bytes"));
        assert_eq!(decode(b""), Ok(String::new()));
    }
}
