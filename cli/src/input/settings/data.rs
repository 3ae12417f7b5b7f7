//! Parses `--secret` and `--config`.

use proto::model::ENV_TARGET;
use proto::wire;

use super::boolean;
use crate::input::csv;

const KEYS: &str = "source, target, uid, gid, mode, env and follow";

/// A secret or config of a service, by its name. The managers look up the present version.
#[derive(Clone, Debug, PartialEq)]
pub struct DataFlag {
    pub name: String,
    pub file: wire::FileTarget,
    pub is_pinned: bool,
}

/// Parses a name, or `source=…,target=…,uid=…,gid=…,mode=…,env=…,follow=…`.
pub fn data(text: &str) -> Result<DataFlag, String> {
    let file = wire::FileTarget { name: String::new(), uid: "0".into(), gid: "0".into(), mode: 0o444 };
    let mut flag = DataFlag { name: String::new(), file, is_pinned: false };
    let (mut variable, mut key_of_file) = (None, None);
    for field in csv::fields(text)? {
        let (key, value) = match field.split_once('=') {
            Some((key, value)) => (key.trim().to_ascii_lowercase(), value),
            None if field == text => ("source".to_owned(), text),
            None => return Err(format!("{field:?} is no <key>=<value>: the keys are {KEYS}")),
        };
        match key.as_str() {
            "source" | "src" => flag.name = value.into(),
            "target" => flag.file.name = value.into(),
            "uid" => flag.file.uid = number(&key, value)?,
            "gid" => flag.file.gid = number(&key, value)?,
            "mode" => flag.file.mode = mode(value)?,
            "env" => variable = Some(variable_name(value)?),
            "follow" => flag.is_pinned = !boolean(&key, value)?,
            _ => return Err(format!("{key:?} is no key: the keys are {KEYS}")),
        }
        if matches!(key.as_str(), "target" | "uid" | "gid" | "mode") {
            key_of_file = Some(key);
        }
    }
    if flag.name.is_empty() {
        return Err("the name is missing: expected <name> or source=<name>,…".into());
    }
    match (variable, key_of_file) {
        (Some(_), Some(key)) => return Err(format!("env= conflicts with {key}=, which is for a file")),
        (Some(variable), None) => flag.file.name = format!("{ENV_TARGET}{variable}"),
        (None, _) if flag.file.name.is_empty() => flag.file.name.clone_from(&flag.name),
        (None, _) => {}
    }
    Ok(flag)
}

fn number(key: &str, value: &str) -> Result<String, String> {
    let id: u32 = value.parse().map_err(|_| format!("{key}={value}: expected a number such as 1000"))?;
    Ok(id.to_string())
}

/// Docker reads the mode as a number in Go, where only a leading 0 makes it octal.
fn mode(value: &str) -> Result<u32, String> {
    let prefixes = [("0x", 16), ("0o", 8), ("0b", 2)];
    let prefixed =
        prefixes.into_iter().find_map(|(prefix, radix)| Some((value.strip_prefix(prefix)?, radix)));
    let (digits, radix) = prefixed.unwrap_or((value, if value.starts_with('0') { 8 } else { 10 }));
    let mode = u32::from_str_radix(digits, radix).ok().filter(|mode| *mode <= 0o777);
    mode.ok_or_else(|| format!("mode={value}: expected an octal mode from 0 to 0777 with its leading 0"))
}

fn variable_name(value: &str) -> Result<String, String> {
    if value.is_empty() || value.contains(|c: char| c == '=' || c.is_whitespace()) {
        return Err(format!(
            "env={value}: expected the name of an environment variable, such as DB_PASSWORD"
        ));
    }
    Ok(value.into())
}

impl From<&DataFlag> for wire::SecretReference {
    fn from(flag: &DataFlag) -> Self {
        Self {
            secret_id: String::new(),
            secret_name: flag.name.clone(),
            target: Some(wire::secret_reference::Target::File(flag.file.clone())),
            pinned: flag.is_pinned,
        }
    }
}

impl From<&DataFlag> for wire::ConfigReference {
    fn from(flag: &DataFlag) -> Self {
        Self {
            config_id: String::new(),
            config_name: flag.name.clone(),
            target: Some(wire::config_reference::Target::File(flag.file.clone())),
            pinned: flag.is_pinned,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn short_forms_are_long_forms() {
        for (short, long) in [
            ("db", "source=db,target=db,uid=0,gid=0,mode=0444,follow=true"),
            ("src=db,env=PASSWORD", "Source=db,target=env:PASSWORD"),
            ("src=db,mode=256", "src=db,mode=0o400"),
        ] {
            assert_eq!(data(short).unwrap(), data(long).unwrap(), "{short}");
        }
        assert!(data("src=db,follow=false").unwrap().is_pinned);
    }

    #[test]
    fn each_error_says_what_is_allowed() {
        for (text, expected) in [
            ("", "source=<name>"),
            ("target=a", "source=<name>"),
            ("db,mode=0400", "the keys are"),
            ("src=db,owner=1", "the keys are"),
            ("src=db,uid=www", "uid=www: expected a number"),
            ("src=db,mode=644", "its leading 0"),
            ("src=db,follow=maybe", "true or false"),
            ("src=db,env=", "the name of an environment variable"),
            ("src=db,env=A,target=a", "env= conflicts with target="),
        ] {
            let error = data(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    proptest! {
        #[test]
        fn a_file_has_the_given_owner_and_mode(uid: u32, gid: u32, mode in 0..=0o777_u32) {
            let file = data(&format!("src=a,uid={uid},gid={gid},mode=0{mode:o}")).unwrap().file;
            prop_assert_eq!((file.uid, file.gid, file.mode), (uid.to_string(), gid.to_string(), mode));
        }
    }
}
