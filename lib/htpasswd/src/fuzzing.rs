//! The properties of the parser. No hash is computed, which would slow the fuzzer to a crawl.

use fuzz_target::{Target, encodings, texts};

use crate::Users;

pub const TARGETS: &[Target] = &[Target { name: "htpasswd-files", seeds, check }];

/// Hashes of one password. `htpasswd` has made the first six, and OpenSSL and Python the others.
pub(crate) const HASHES: [&str; 8] = [
    "$2y$05$snCJAzV1NHb4Fx47hxj5NOvMuxJGRxhb09chfxnvTVVnZd6mYF3sC",
    "$apr1$NSuQbTz9$n4vDrGfF/BdkagghDSktJ1",
    "{SHA}IgIhCWJ/kk8AjTzrfO/nzfYEwdM=",
    "$5$uVHyQoeJs6e9f4sC$n6KHOmszJqQVvjs55zLjlDbGs9Pw8S60beN7fE0BYc7",
    "$6$XEGyduwCJt.qEXLO$t81e7R5Rf4vWRbjUorXFm1LFPbVxt0zwItuJFKGs/bC6pcHFbNrJ75f9SnrSUqLfnrDEWHjQ79PvbhwnUhwRl1",
    "$6$rounds=1000$3en56ii/G8l0nIwt$\
     MIBGm./dWYGepw2uNIdQtDzXOLRsllCps/h4RqQJ3hE86dCGeLAjZ9qAKknyANkkKsz8ve4HQUULZGBuymEb91",
    "$1$0dLSZdiP$.NrqO80UaWH/thqAM5s1I/",
    "{SSHA}MwbxtJx8OL64cLQvYJ9Kyb0wAzpzYWx0",
];

fn seeds() -> Vec<Vec<u8>> {
    let files = texts(&HASHES.map(|hash| format!("# staff\nann:{hash}:Ann\n")));
    let label = format!("ann:{},bob:{}", HASHES[0], HASHES[1]).replace('$', "$$");
    [files, encodings(&label)].concat()
}

fn check(input: &[u8]) -> Option<()> {
    let users = Users::parse(input).ok()?;
    assert!(users.iter().next().is_some());
    assert!(users.iter().all(|(name, _)| !name.is_empty() && !name.contains([':', '\n'])));

    // Neither the order of the lines nor the encoding decides who gets in.
    let text = text_encoding::decode(input).expect("the parser has decoded it");
    let reversed = Vec::from_iter(text.lines().rev()).join("\r\n") + "\r\n";
    for file in encodings(&reversed) {
        assert_eq!(Users::parse(&file).as_ref(), Ok(&users));
    }
    Some(())
}
