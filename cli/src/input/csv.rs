//! Splits the values of options such as `--mount`, which are lists in the form of CSV (RFC 4180).

/// Splits a list at its commas. A field in double quotes may contain commas, and quotes that are doubled.
pub fn fields(list: &str) -> Result<Vec<String>, String> {
    let mut fields = Vec::new();
    let mut rest = Some(list);
    while let Some(list) = rest {
        let (field, behind) = match list.strip_prefix('"') {
            Some(quoted) => quoted_field(quoted)
                .ok_or_else(|| format!("{list}: a quote is not closed, or no comma follows it"))?,
            None => match list.split_once(',') {
                Some((field, behind)) => (field.to_owned(), Some(behind)),
                None => (list.to_owned(), None),
            },
        };
        if let Some((key, _)) = field.split_once("=\"").filter(|_| !list.starts_with('"')) {
            return Err(format!("{key}: the quotes must be around the whole field, as in \"{key}=…\""));
        }
        fields.push(field);
        rest = behind;
    }
    Ok(fields)
}

/// Returns the text before the closing quote, and the list behind it if there is more.
fn quoted_field(text: &str) -> Option<(String, Option<&str>)> {
    let mut field = String::new();
    let mut rest = text;
    loop {
        let (part, after) = rest.split_once('"')?;
        field.push_str(part);
        if after.is_empty() {
            return Some((field, None));
        }
        if let Some(list) = after.strip_prefix(',') {
            return Some((field, Some(list)));
        }
        rest = after.strip_prefix('"')?;
        field.push('"');
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn quoted_fields_are_read_as_they_were(given in proptest::collection::vec("[a-z/=,\" ]{0,8}", 1..5)) {
            let quoted: Vec<String> =
                given.iter().map(|field| format!("\"{}\"", field.replace('"', "\"\""))).collect();
            prop_assert_eq!(fields(&quoted.join(",")), Ok(given));
        }

        #[test]
        fn any_text_is_split_or_refused(text in "[a-c,\"=]{0,12}") {
            let _ = fields(&text);
        }
    }

    #[test]
    fn quotes_are_needed_only_around_commas() {
        assert_eq!(fields("type=bind,ro").unwrap(), ["type=bind", "ro"]);
        assert_eq!(fields(r#""source=/a,b",target=/x"#).unwrap(), ["source=/a,b", "target=/x"]);
        assert_eq!(fields("a,").unwrap(), ["a", ""]);
        assert!(fields(r#""source=/a,b"#).unwrap_err().contains("not closed"));
        assert!(fields(r#"source="/a,b""#).unwrap_err().contains("around the whole field"));
    }
}
