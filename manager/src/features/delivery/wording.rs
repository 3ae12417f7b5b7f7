//! Words the errors of a deploy for a source, which has neither a token nor the flags of `stack deploy`.

use crate::rules::edit::data_guard::CONFIRMATION;

/// The stories provoke each of these.
const REPLACEMENTS: [(&str, &str); 4] = [
    ("needs the role admin, and this token has the role operator", "needs an admin's deploy by hand"),
    ("this token", "the repository"),
    ("deploy with \"--overwrite PATH\"", "run \"swarmctl stack sync --overwrite PATH\""),
    ("--with-registry-auth", "--registry-secret"),
];

pub fn for_source(error: &str) -> String {
    REPLACEMENTS
        .iter()
        .fold(error.into(), |error, (of_deploy, of_source)| error.replace(of_deploy, of_source))
}

/// Nobody has typed a command that could be repeated.
pub fn for_sync(error: &str, stack: &str) -> String {
    error.replace(CONFIRMATION, &format!("run \"swarmctl stack sync {stack} "))
}
