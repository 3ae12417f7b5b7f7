//! Certificates, keys at rest, and peers that break the rules.

mod autolock;
mod dumps;
mod expired_certificates;
mod external_ca;
mod foreign_certificates;
mod misused_certificates;
mod network_attacks;
mod root_rotation;
mod tokens;
