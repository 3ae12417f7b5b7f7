//! `route ca`: prints the roots of the internal CA, and rotates them.

use anyhow::{Result, ensure};
use clap::Args;
use proto::route::RootRequest;
use proto::stats::Query;

use crate::client::{Answer as _, Client};
use crate::output::stdout::write_lines;
use crate::output::warning::note;
use crate::progress::renewals;

#[derive(Debug, Args)]
pub struct Ca {
    /// Create the next root, and print it after the current one
    #[arg(long)]
    prepare: bool,
    /// Sign all internal names with the prepared root, and delete the current one
    #[arg(long)]
    rotate: bool,
}

impl Ca {
    pub async fn run(self, client: &Client) -> Result<()> {
        if self.prepare {
            client.certificates().prepare_root(RootRequest {}).await.answer()?;
        }
        if self.rotate {
            let begun = client.certificates().rotate_root(RootRequest {}).await.answer()?;
            renewals::until_ended(client, begun.hosts, "renewed").await?;
            note("Clients need only the new root now. Remove the former root from them.");
        } else if self.prepare {
            note("Once all clients trust both roots, run \"swarmctl route ca --rotate\".");
        }

        let query = Query { limit: 1, ..Query::default() };
        let roots = client.summaries().list_routes(query).await.answer()?.internal_root;
        ensure!(
            !roots.is_empty(),
            "the swarm has no internal CA yet: the first route with tls=internal creates it"
        );
        Ok(write_lines(roots.trim_end())?)
    }
}
