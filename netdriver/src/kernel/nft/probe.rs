//! Tries a script, and finds out whether the kernel or the program `nft` is to blame for a failure.
//!
//! For any missing module, `nft` reports only "No such file or directory".

use std::fs::File;

use super::{Error, print, run};

/// An expression that a kernel can be built without.
struct Expression {
    keyword: &'static str,
    module: &'static str,
    /// A rule that needs no other optional module.
    example: &'static str,
}

const EXPRESSIONS: [Expression; 5] = [
    Expression { keyword: "ct zone", module: "nft_ct with zones", example: "ct zone set 0" },
    Expression { keyword: "dup to", module: "nft_dup_ipv4", example: "dup to 127.0.0.1" },
    Expression { keyword: "fib daddr", module: "nft_fib_ipv4", example: "fib daddr type local" },
    Expression { keyword: "numgen", module: "nft_numgen", example: "numgen random mod 2 == 0" },
    Expression { keyword: "reject", module: "nft_reject_ipv4", example: "reject" },
];

/// Runs the script in a scratch namespace. The error is a reason for the user.
pub async fn probe(namespace: &File, script: String) -> Result<(), String> {
    let message = match run(Some(namespace), script.clone()).await {
        Ok(()) => return Ok(()),
        Err(Error::Failed(message)) => message,
        Err(error) => return Err(error.to_string()),
    };

    if !is_from_kernel(&message) {
        let version = print(None, &["--version"]).await.ok().flatten();
        let version = version.as_deref().map_or("nft", str::trim);
        return Err(format!("{version} refuses the rules, which need nft 1.0.2 or later: {message}"));
    }
    match missing_modules(namespace, &script).await.as_slice() {
        [] => Err(format!("the kernel refuses the rules: {message}")),
        modules => Err(format!("the kernel lacks {}", modules.join(", "))),
    }
}

fn is_from_kernel(message: &str) -> bool {
    let message = message.to_lowercase();
    ["could not process rule", "kernel support", "netlink", "not permitted"]
        .iter()
        .any(|text| message.contains(text))
}

async fn missing_modules(namespace: &File, script: &str) -> Vec<&'static str> {
    let accepts =
        |rule: &str| run(Some(namespace), format!("table ip probe {{ chain probe {{ {rule}; }}; }}\n"));
    let mut missing = Vec::new();
    // If even this rule fails, the expressions are not the cause.
    if accepts("accept").await.is_err() {
        return missing;
    }

    for expression in &EXPRESSIONS {
        if script.contains(expression.keyword) && accepts(expression.example).await.is_err() {
            missing.push(expression.module);
        }
    }
    missing
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::netns;

    async fn reason(rules: &str) -> String {
        let namespace = netns::create_unnamed().await.unwrap();
        let script = format!("table ip t {{ chain c {{ type filter hook input priority 0; {rules}; }}; }}\n");
        probe(&namespace, script).await.unwrap_err()
    }

    #[tokio::test]
    async fn unknown_syntax_is_blamed_on_nft() {
        let reason = reason("socket of the future").await;
        assert!(reason.starts_with("nftables v"), "{reason}");
    }

    #[tokio::test]
    async fn modules_that_the_kernel_has_are_not_blamed() {
        let examples = EXPRESSIONS.map(|expression| expression.example).join("; ");
        let reason = reason(&format!("{examples}; masquerade")).await;
        assert!(reason.starts_with("the kernel refuses the rules"), "{reason}");
    }
}
