//! Reads the credentials of a storage from the files that people have. No error repeats any of their content.

use zeroize::Zeroizing;

use crate::error::Invalid;

/// Each environment variable of restic, and its names in files: in lower case, without punctuation or a leading `aws`.
const VARIABLES: [(&str, &[&str]); 4] = [
    (KEY_ID, &["accesskeyid", "accesskey"]),
    (SECRET_KEY, &["secretaccesskey", "secretkey"]),
    ("AWS_SESSION_TOKEN", &["sessiontoken"]),
    (REGION, &["defaultregion", "region"]),
];
const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
pub(crate) const REGION: &str = "AWS_DEFAULT_REGION";

/// The beginning of an OpenSSH key whose cipher is `none`, in Base64.
const UNENCRYPTED_OPENSSH_KEY: &str = "b3BlbnNzaC1rZXktdjEAAAAABG5vbmU";

/// Reads an environment file, a file with profiles, or the CSV file of AWS's console. Returns lines of `NAME=value`.
///
/// Both keys are required, because restic would otherwise ask a cloud's metadata address for them.
pub(crate) fn s3_keys(secret: &[u8]) -> Result<Zeroizing<String>, Invalid> {
    let text = decode(secret);
    let lines = profile(&text)?;
    let pairs: Vec<(&str, &str)> = match lines[..] {
        [header, row] if !header.contains(['=', ':']) => {
            header.split([',', ';', '\t']).zip(row.split([',', ';', '\t'])).collect()
        }
        _ => lines.iter().filter_map(|line| line.split_once(['=', ':'])).collect(),
    };

    let mut keys = Zeroizing::new(String::new());
    for (variable, names) in VARIABLES {
        let pair = pairs.iter().rfind(|(name, _)| names.contains(&simplified(name).as_str()));
        match pair.map(|(_, value)| unquoted(value)).filter(|value| !value.is_empty()) {
            Some(value) if value.bytes().all(|byte| byte.is_ascii_graphic()) && unquoted(value) == value => {
                keys.extend([variable, "=", value, "\n"]);
            }
            Some(_) => return Err(Invalid(format!("{variable} contains a space or a stray character"))),
            None if [KEY_ID, SECRET_KEY].contains(&variable) => {
                return Err(Invalid(format!(
                    "{variable} is missing: S3 needs the lines {KEY_ID}=… and {SECRET_KEY}=…"
                )));
            }
            None => {}
        }
    }
    Ok(keys)
}

/// Returns the key with the line ends that ssh insists on.
pub(crate) fn ssh_key(secret: &[u8]) -> Result<Zeroizing<String>, Invalid> {
    let text = decode(secret);
    let key = Zeroizing::new(String::from_iter(lines(&text).flat_map(|line| [line, "\n"])));
    if !key.starts_with("-----BEGIN ") || !key.ends_with(" PRIVATE KEY-----\n") {
        return Err(Invalid("SFTP needs a private SSH key, such as the file id_ed25519".into()));
    }

    let is_openssh = key.starts_with("-----BEGIN OPENSSH");
    if key.contains("ENCRYPTED") || (is_openssh && !key.contains(UNENCRYPTED_OPENSSH_KEY)) {
        return Err(Invalid(
            "the SSH key has a passphrase: remove it from a copy with `ssh-keygen -p`".into(),
        ));
    }
    Ok(key)
}

/// PowerShell writes UTF-16.
fn decode(bytes: &[u8]) -> Zeroizing<String> {
    let utf16 = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        String::from_utf16_lossy(&Vec::from_iter(rest.as_chunks().0.iter().copied().map(unit)))
    };
    Zeroizing::new(match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => String::from_utf8_lossy(rest).into(),
    })
}

fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.split(['\n', '\r']).map(str::trim).filter(|line| !line.is_empty() && !line.starts_with(['#', ';']))
}

/// Returns the lines of the only profile, or else of the default one.
fn profile(text: &str) -> Result<Vec<&str>, Invalid> {
    let is_header = |line: &&str| line.starts_with('[');
    if lines(text).filter(is_header).count() <= 1 {
        return Ok(lines(text).collect());
    }

    let mut rest = lines(text);
    if !rest.any(|line| line.eq_ignore_ascii_case("[default]")) {
        return Err(Invalid("there are several profiles, but no [default]: keep only one of them".into()));
    }
    Ok(rest.take_while(|line| !is_header(line)).collect())
}

fn simplified(name: &str) -> String {
    let letters = name.replace(|it: char| !it.is_ascii_alphabetic(), "").to_lowercase();
    letters.trim_start_matches("export").trim_start_matches("aws").into()
}

fn unquoted(value: &str) -> &str {
    let value = value.trim();
    let between = |quote| Some(value.strip_prefix(quote)?.split_once(quote)?.0);
    let uncommented = value.split_once(" #").map_or(value, |(value, _)| value.trim_end());
    between('"').or_else(|| between('\'')).unwrap_or(uncommented)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_forms_give_the_same_keys_and_nothing_else() {
        for text in [
            "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=a/b=\nRESTIC_PASSWORD_COMMAND=x",
            "# S3\r\nexport AWS_ACCESS_KEY_ID=id # ours\r\nexport AWS_SECRET_ACCESS_KEY='a/b='\r\n",
            "[default]\naws_access_key_id = id\naws_secret_access_key = a/b=\n[b]\naws_access_key_id = no",
            "[remote]\naccess_key_id: \"id\"\nsecret_access_key: a/b=",
            "Access key ID,Secret access key\r\nid,a/b=\r\n",
        ] {
            let marked = format!("\u{feff}{text}");
            let utf16 = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes));
            for bytes in [text.as_bytes(), marked.as_bytes(), &utf16] {
                assert_eq!(*s3_keys(bytes).unwrap(), "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=a/b=\n");
            }
        }
    }

    #[test]
    fn both_keys_are_required() {
        for text in ["", "hunter2", "AWS_ACCESS_KEY_ID=hunter2\nAWS_SECRET_ACCESS_KEY=''", "[a]\n[b]"] {
            assert!(!s3_keys(text.as_bytes()).unwrap_err().to_string().contains("hunter2"));
        }
    }

    #[test]
    fn an_ssh_key_must_be_private_and_without_a_passphrase() {
        let label = "OPENSSH PRIVATE KEY-----";
        let key =
            |body: &str| ssh_key(format!("-----BEGIN {label}\r\n{body}\r\n-----END {label}").as_bytes());

        assert!(!key(UNENCRYPTED_OPENSSH_KEY).unwrap().contains('\r'));
        assert!(key("b3Blbn").unwrap_err().to_string().contains("passphrase"));
        assert!(ssh_key(b"ssh-ed25519 AAAA").unwrap_err().to_string().contains("private"));
    }
}
