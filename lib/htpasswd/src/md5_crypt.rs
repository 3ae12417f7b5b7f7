//! MD5-crypt, which `htpasswd` still uses by default. Apache's `$apr1$` and FreeBSD's `$1$` differ only in that prefix.

use md5::{Digest as _, Md5};

/// The base 64 of crypt(3).
pub const ALPHABET: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// The order in which the digest's bytes are encoded, from the least significant one.
const BYTE_ORDER: [usize; 16] = [12, 6, 0, 13, 7, 1, 14, 8, 2, 15, 9, 3, 5, 10, 4, 11];

/// Returns the 22 characters that follow the salt.
pub fn checksum(password: &[u8], prefix: &str, salt: &str) -> Vec<u8> {
    let salt = salt.as_bytes();
    let mut digest = first_digest(password, prefix.as_bytes(), salt);

    for round in 0..1000 {
        let (first, last) = if round % 2 == 0 { (&digest[..], password) } else { (password, &digest[..]) };
        let second = if round % 3 == 0 { &[] } else { salt };
        let third = if round % 7 == 0 { &[] } else { password };
        digest = md5(&[first, second, third, last]);
    }

    let bits = u128::from_le_bytes(BYTE_ORDER.map(|index| digest[index]));
    (0..22).map(|position| ALPHABET[((bits >> (6 * position)) & 63) as usize]).collect()
}

fn first_digest(password: &[u8], prefix: &[u8], salt: &[u8]) -> [u8; 16] {
    let filler = md5(&[password, salt, password]);
    let mut tail = Vec::from_iter(filler.into_iter().cycle().take(password.len()));

    let mut length_bits = password.len();
    while length_bits > 0 {
        tail.push(if length_bits & 1 == 1 { 0 } else { password[0] });
        length_bits >>= 1;
    }

    md5(&[password, prefix, salt, &tail])
}

fn md5(parts: &[&[u8]]) -> [u8; 16] {
    parts.iter().fold(Md5::new(), |hasher, part| hasher.chain_update(part)).finalize().into()
}
