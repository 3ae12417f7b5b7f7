//! Changes the default policy of a network.

use proto::model::{DefaultPolicy, Network, NetworkId, OVERLAY_DRIVER, POLICY_OPTION};
use proto::network::policies_server::Policies;
use proto::network::{SetDefaultRequest, SetDefaultResponse};
use tonic::{Request, Response, Status};

use super::Control;
use crate::error::{Error, status};
use crate::infra::caller;
use crate::rules::edit::policy;

#[compile_once::async_trait]
impl Policies for Control {
    async fn set_default(
        &self,
        request: Request<SetDefaultRequest>,
    ) -> Result<Response<SetDefaultResponse>, Status> {
        let actor = caller::actor(&request);
        let SetDefaultRequest { network_id, policy } = request.into_inner();
        let default = DefaultPolicy::try_from(policy)
            .map_err(|_| Error::invalid("policy", policy, "allow, audit or deny is needed"))?;
        let id = NetworkId::from(network_id);
        let written = self.store.update(&actor, |tx| {
            let mut network =
                Network::clone(tx.networks().get(&id).ok_or_else(|| Error::not_found("network", &id))?);
            if network.spec.driver.name != OVERLAY_DRIVER {
                return Err(Error::Precondition(format!(
                    "network {:?} is not an overlay, so it has no policy",
                    network.name()
                )));
            }
            network.spec.driver.options.insert(POLICY_OPTION.into(), default.name().into());
            policy::update_network(tx, network)
        });
        written.await.map_err(status)?;
        Ok(Response::new(SetDefaultResponse {}))
    }
}
