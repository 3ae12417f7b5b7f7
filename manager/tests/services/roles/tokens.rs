//! A token's last use, and its suspension after a restore.

use manager::features::cluster::FirstNode;
use manager::features::copies::recovery::force_new_cluster::replace_managers;
use proto::account::{ResumeTokenRequest, WhoAmIRequest};

use super::*;

fn only_token(swarm: &Swarm) -> Arc<Token> {
    let tokens = Vec::from_iter(swarm.store.view().tokens().iter().cloned());
    let [token] = &tokens[..] else { panic!("{tokens:?}") };
    Arc::clone(token)
}

async fn call(client: &Client) -> Result<(), Status> {
    AccountsClient::new(client.clone()).who_am_i(WhoAmIRequest {}).await.map(drop)
}

#[tokio::test]
async fn the_use_of_a_token_is_recorded_once_an_hour() {
    let swarm = Swarm::start().await;
    let viewer = with_token(&swarm, Role::Viewer, "").await;
    assert_eq!(only_token(&swarm).last_used_at, None);

    call(&viewer).await.unwrap();
    let used = only_token(&swarm);
    call(&viewer).await.unwrap();
    assert_eq!(only_token(&swarm), used);

    let earlier = used.last_used_at.unwrap() - std::time::Duration::from_secs(3600);
    put(&swarm.store, [Token { last_used_at: Some(earlier), ..Token::clone(&used) }]).await;
    call(&viewer).await.unwrap();
    assert!(only_token(&swarm).last_used_at >= used.last_used_at);
    swarm.stop().await;
}

#[tokio::test]
async fn a_restore_undoes_no_revocation() {
    let swarm = Swarm::start().await;
    let admin = with_token(&swarm, Role::Admin, "").await;
    let api_token = only_token(&swarm);
    put(&swarm.store, [Token { id: "session".into(), kind: TokenKind::Session, ..Token::clone(&api_token) }])
        .await;
    let join_tokens = || swarm.store.view().cluster().unwrap().root_ca.join_tokens.clone();
    let before = join_tokens();

    let restored = swarm.store.update(&Actor::System, |tx| {
        let first = FirstNode {
            id: "new".into(),
            availability: Availability::Active,
            raft_id: 9,
            addr: "192.0.2.9:2377".into(),
            certificate: Vec::new(),
        };
        replace_managers(tx, first, "new");
        Ok::<_, ()>(())
    });
    restored.await.unwrap();

    assert_eq!(only_token(&swarm).id, api_token.id);
    assert!(join_tokens().worker != before.worker && join_tokens().manager != before.manager);
    assert_refused(call(&admin).await, "swarmctl token resume");

    let resume = ResumeTokenRequest { id: api_token.id.to_string() };
    assert_refused(AccountsClient::new(admin.clone()).resume_token(resume.clone()).await, "suspended");
    AccountsClient::new(swarm.local()).resume_token(resume).await.unwrap();
    call(&admin).await.unwrap();
    swarm.stop().await;
}

#[tokio::test]
async fn a_one_off_task_belongs_to_the_token_that_has_started_it() {
    let swarm = swarm().await;
    let token = with_token(&swarm, Role::Admin, "").await;
    deploy(&token, &spec("shop", |_| {})).await.unwrap();
    roll_out(&swarm).await;

    let run =
        stack::CreateOneOffRequest { name: "shop".into(), service: "shop_web".into(), ..Default::default() };
    let id = ControlClient::new(token).create_one_off(run).await.unwrap().into_inner().service_id;

    let view = swarm.store.view();
    let owner = view.service(&id.into()).unwrap().one_off.as_ref().unwrap().token.as_ref();
    assert!(view.tokens().get(owner.unwrap()).is_some());
    swarm.stop().await;
}
