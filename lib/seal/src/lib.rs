//! Encrypts and authenticates data at rest, with XChaCha20-Poly1305.
//!
//! The nonce is random each time; 192 random bits do not repeat. The purpose of a ciphertext is authenticated with it, so
//! that one cannot replace another.
//!
//! The generic code of the cipher is compiled here, and this crate is optimised in development builds too.

use chacha20poly1305::aead::{Aead, Payload};
use chacha20poly1305::{KeyInit, XChaCha20Poly1305, XNonce};

pub const KEY_BYTES: usize = 32;
pub const NONCE_BYTES: usize = 24;

/// Returns the nonce, which must be random, and the ciphertext.
pub fn seal(key: &[u8; KEY_BYTES], nonce: [u8; NONCE_BYTES], purpose: &[u8], plaintext: &[u8]) -> Vec<u8> {
    let payload = Payload { msg: plaintext, aad: purpose };
    let sealed = XChaCha20Poly1305::new(key.into()).encrypt(&XNonce::from(nonce), payload);
    [&nonce[..], &sealed.expect("only plaintexts beyond 256 GiB cannot be encrypted")].concat()
}

/// Returns `None` if the ciphertext was altered, or was made with another key or for another purpose.
pub fn open(key: &[u8; KEY_BYTES], purpose: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
    let (nonce, ciphertext) = sealed.split_first_chunk::<NONCE_BYTES>()?;
    let payload = Payload { msg: ciphertext, aad: purpose };
    XChaCha20Poly1305::new(key.into()).decrypt(nonce.into(), payload).ok()
}
