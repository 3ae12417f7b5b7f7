//! Keeps a restore from undoing the revocations that were made after its snapshot.

use proto::model::{Cluster, Token, TokenKind};
use raft_store::Transaction;

use crate::features::ca::join_token;

/// Ends all logins and sessions, suspends the access tokens, and replaces the join tokens.
pub(super) fn distrust(tx: &mut Transaction) {
    for token in Vec::from_iter(tx.tokens().iter().cloned()) {
        if token.kind == TokenKind::Api {
            tx.update(Token { is_suspended: true, ..Token::clone(&token) });
        } else {
            tx.remove(&token.id);
        }
    }

    let Some(mut cluster) = tx.cluster().map(|cluster| Cluster::clone(cluster)) else { return };
    let root = identity::RootDigest::of(&cluster.root_ca.cert);
    let tokens = &mut cluster.root_ca.join_tokens;
    for token in [&mut tokens.worker, &mut tokens.manager] {
        *token =
            join_token::generate(root).expect("the kernel has just provided the new manager's random key");
    }
    tx.update(cluster);
}
