//! Who may split a route, and shift its weights.

use super::*;

fn share(stack: &str, route: &str) -> ServiceSpec {
    ServiceSpec { routes: vec![route.parse().unwrap()], ..spec(stack, |_| {}) }
}

async fn shift(client: &Client, weights: &[(&str, u32)]) -> Result<Vec<f64>, Status> {
    let weights = weights.iter().map(|&(service, weight)| (service.into(), weight)).collect();
    let request = wire::SetRouteWeightsRequest { route: "https://WWW/".into(), weights };
    let answer = ControlClient::new(client.clone()).set_route_weights(request).await?;
    Ok(answer.into_inner().shares.iter().map(|share| share.fraction).collect())
}

#[tokio::test]
async fn a_token_cannot_take_or_inspect_the_requests_of_another_stack() {
    let swarm = swarm().await;
    let token = with_token(&swarm, Role::Operator, "shop").await;
    create(&swarm.local(), &share("blog", "www:80")).await.unwrap();

    assert_refused(create(&token, &share("shop", "www:80,weight=5")).await, "another stack");
    let canary = create(&swarm.local(), &share("shop", "www:80,weight=5")).await.unwrap();

    for route in ["www:80,weight=1000", "www:80,weight=5,maintenance"] {
        assert_refused(update(&token, &canary, Some(share("shop", route))).await, "another stack");
    }
    assert_refused(shift(&token, &[("shop_web", 1000)]).await, "shop");

    let closing = wire::SetRouteMaintenanceRequest { route: "www".into(), is_on: true, ..Default::default() };
    assert_refused(ControlClient::new(token.clone()).set_route_maintenance(closing).await, "shop");
    swarm.stop().await;
}

#[tokio::test]
async fn weights_change_together_or_not_at_all() {
    let swarm = swarm().await;
    let admin = swarm.local();
    create(&admin, &share("blog", "www:80,weight=1")).await.unwrap();

    let unweighted = create(&admin, &share("shop", "www:80")).await.unwrap_err();
    assert!(unweighted.message().contains("add weight=N"), "{unweighted}");
    create(&admin, &share("shop", "www:80,weight=0")).await.unwrap();

    for (second, reason) in
        [(("shop_web", 0), "would be 0"), (("shop_web", 1001), "at most"), (("web", 1), "split among")]
    {
        let refusal = shift(&admin, &[("blog_web", 0), second]).await.unwrap_err();
        assert!(refusal.message().contains(reason), "{refusal}");
    }
    assert_eq!(shift(&admin, &[("shop_web", 3)]).await.unwrap(), [0.25, 0.75]);
    swarm.stop().await;
}
