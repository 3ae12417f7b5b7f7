//! A token uploads images only for its own stack.

use proto::account::accounts_client::AccountsClient;
use proto::account::{CreateTokenRequest, Grant, Role};
use proto::image::UploadRequest;
use proto::image::images_client::ImagesClient;
use tonic::Code;

use crate::swarm::Swarm;

#[tokio::test]
async fn the_stack_of_an_upload_is_checked_before_its_archive_is_read() {
    let swarm = Swarm::start().await;
    let grant = Some(Grant { role: Role::Operator.into(), stack: "shop".into(), ..Grant::default() });
    let issued = AccountsClient::new(swarm.local())
        .create_token(CreateTokenRequest { grant, ..Default::default() })
        .await;
    let token = swarm.client(&format!("token {}", issued.unwrap().into_inner().secret));

    for (client, stack, expected) in [
        (token.clone(), "bank", Code::PermissionDenied),
        (swarm.local(), "bank/app:1", Code::InvalidArgument),
        (swarm.local(), "", Code::InvalidArgument),
        // It is allowed, but this manager has no engine.
        (token, "shop", Code::FailedPrecondition),
    ] {
        let head = UploadRequest { stack: stack.into(), name: "app".into(), ..Default::default() };
        let refusal = ImagesClient::new(client).upload(tokio_stream::iter([head])).await.unwrap_err();
        assert_eq!(refusal.code(), expected, "{stack}: {refusal}");
    }
    swarm.stop().await;
}
