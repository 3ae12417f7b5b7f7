//! Spreads the tasks of a service evenly again.

use proto::wire::{RebalanceServiceRequest, RebalanceServiceResponse};
use tonic::Status;

use crate::api::Control;

pub(in crate::api) async fn rebalance(
    _: &Control,
    _: RebalanceServiceRequest,
) -> Result<RebalanceServiceResponse, Status> {
    Err(Status::unimplemented("this version cannot rebalance services"))
}
