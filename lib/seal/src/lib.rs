//! Encrypts and authenticates data at rest, with XChaCha20-Poly1305.
//!
//! The nonce is random each time; 192 random bits do not repeat. The purpose of a ciphertext is authenticated with it, so
//! that one cannot replace another.
//!
//! The cipher is ring's ChaCha20-Poly1305, which TLS uses too, with the derived key of draft-irtf-cfrg-xchacha-03. Every entry of
//! Raft's log is sealed, and ring needs less CPU time for that than the crate `chacha20poly1305`.

use chacha20::{R20, hchacha};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

pub const KEY_BYTES: usize = 32;
pub const NONCE_BYTES: usize = 24;

/// Returns the nonce, which must be random, and the ciphertext.
pub fn seal(key: &[u8; KEY_BYTES], nonce: [u8; NONCE_BYTES], purpose: &[u8], plaintext: &[u8]) -> Vec<u8> {
    let (cipher, short_nonce) = derive(key, &nonce);
    let mut sealed = Vec::with_capacity(NONCE_BYTES + plaintext.len() + CHACHA20_POLY1305.tag_len());
    sealed.extend_from_slice(&nonce);
    sealed.extend_from_slice(plaintext);
    let tag = cipher.seal_in_place_separate_tag(short_nonce, Aad::from(purpose), &mut sealed[NONCE_BYTES..]);
    sealed.extend_from_slice(tag.expect("only plaintexts beyond 256 GiB cannot be encrypted").as_ref());
    sealed
}

/// Returns `None` if the ciphertext was altered, or was made with another key or for another purpose.
pub fn open(key: &[u8; KEY_BYTES], purpose: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
    let (nonce, ciphertext) = sealed.split_first_chunk::<NONCE_BYTES>()?;
    let (cipher, short_nonce) = derive(key, nonce);
    let mut text = ciphertext.to_vec();
    let length = cipher.open_in_place(short_nonce, Aad::from(purpose), &mut text).ok()?.len();
    text.truncate(length);
    Some(text)
}

/// The first 16 bytes of the nonce derive a key. The other 8, after four zeros, are the nonce for that key (section 2.3).
fn derive(key: &[u8; KEY_BYTES], nonce: &[u8; NONCE_BYTES]) -> (LessSafeKey, Nonce) {
    let (first, rest) = nonce.split_first_chunk::<16>().expect("a nonce has 24 bytes");
    let key = hchacha::<R20>(key.into(), first.into());
    let key = UnboundKey::new(&CHACHA20_POLY1305, &key).expect("the derived key has 32 bytes");
    let mut short_nonce = [0; NONCE_LEN];
    short_nonce[4..].copy_from_slice(rest);
    (LessSafeKey::new(key), Nonce::assume_unique_for_key(short_nonce))
}

#[cfg(test)]
mod tests {
    use chacha20poly1305::aead::{Aead as _, Payload};
    use chacha20poly1305::{KeyInit as _, XChaCha20Poly1305};
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Releases up to 0.2.0 have sealed their files with that crate.
        #[test]
        fn the_bytes_are_those_of_the_crate_chacha20poly1305(
            key: [u8; KEY_BYTES],
            nonce: [u8; NONCE_BYTES],
            purpose: Vec<u8>,
            plaintext in vec(any::<u8>(), 0..2000),
        ) {
            let payload = Payload { msg: &plaintext, aad: &purpose };
            let ciphertext = XChaCha20Poly1305::new(&key.into()).encrypt(&nonce.into(), payload).unwrap();
            let expected = [&nonce[..], &ciphertext].concat();
            prop_assert_eq!(&seal(&key, nonce, &purpose, &plaintext), &expected);
            prop_assert_eq!(open(&key, &purpose, &expected), Some(plaintext));
        }

        #[test]
        fn an_altered_or_shortened_text_and_another_purpose_are_refused(
            key: [u8; KEY_BYTES],
            nonce: [u8; NONCE_BYTES],
            plaintext: Vec<u8>,
            place: prop::sample::Index,
        ) {
            let mut sealed = seal(&key, nonce, b"log", &plaintext);
            let place = place.index(sealed.len());
            prop_assert_eq!(open(&key, b"snapshot", &sealed), None);
            prop_assert_eq!(open(&key, b"log", &sealed[..place]), None);
            sealed[place] ^= 1;
            prop_assert_eq!(open(&key, b"log", &sealed), None);
        }
    }
}
