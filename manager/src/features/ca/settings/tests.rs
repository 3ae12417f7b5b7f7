use identity::{Credentials, NodeCertificate};
use proto::Clock;
use proto::model::RootCa as RootCaState;

use super::signer_bench::{Conduct, Signer as External, manager_of};
use super::*;
use crate::fixtures::{CLUSTER, cluster};

fn now() -> SystemTime {
    SystemTime::now()
}

/// A swarm whose managers have the key of its root.
struct Swarm {
    cluster: Cluster,
    root: RootCa,
    signers: Signers,
}

fn swarm() -> Swarm {
    let cluster = cluster();
    let root = signer::current_root_ca(&cluster).unwrap().unwrap();
    let credentials = Credentials::new(manager_of(&root, CLUSTER), root.certificate().clone()).unwrap();
    Swarm { cluster, root, signers: Signers::new(credentials, Clock::system()) }
}

fn pem(root: &RootCa) -> Vec<u8> {
    root.certificate().pem().as_bytes().to_vec()
}

fn external(signer: &External, root: &[u8]) -> ExternalCa {
    ExternalCa { url: signer.url.clone(), root: root.to_vec() }
}

async fn listen(root: &RootCa, clients: &[&RootCa]) -> External {
    let clients: Vec<_> = clients.iter().map(|root| root.certificate()).collect();
    External::start(root, &clients, "127.0.0.1:0").await
}

impl Swarm {
    /// Prepares the settings with these external CAs, on the way to the root `next`.
    async fn prepare(&self, all: Vec<ExternalCa>, next: Option<NextRoot>) -> Result<Cluster, Error> {
        let mut spec = self.cluster.spec.clone();
        spec.ca.external = all;
        prepare(&self.cluster, spec, next, &self.signers, now()).await
    }

    async fn change(&mut self, all: Vec<ExternalCa>, next: Option<NextRoot>) {
        self.cluster = self.prepare(all, next).await.unwrap();
    }

    async fn refused(&self, all: Vec<ExternalCa>, next: Option<NextRoot>) -> String {
        self.prepare(all, next).await.unwrap_err().to_string()
    }

    /// Ends the rotation, as if all nodes had renewed their certificates.
    fn finish(&mut self) {
        let rotation = self.cluster.root_ca.rotation.take().unwrap();
        let root_ca = RootCaState { key: rotation.key, cert: rotation.cert, ..self.cluster.root_ca.clone() };
        self.cluster.root_ca = root_ca;
    }

    /// A certificate that the swarm signs now.
    async fn sign(&self) -> Result<NodeCertificate, Error> {
        let csr = PrivateKey::generate().unwrap().signing_request().unwrap();
        let subject = Subject { node: "n1".into(), role: Role::Manager, cluster: CLUSTER.into() };
        let signer = Signer::of(&self.cluster)?;
        let chain = signer.sign(&self.signers, &csr, &subject, TEST_LIFETIME, now()).await?;
        Ok(NodeCertificate::from_pem(&chain).unwrap())
    }
}

#[tokio::test]
async fn an_external_ca_signs_instead_of_the_managers() {
    let mut swarm = swarm();
    let signer = listen(&swarm.root, &[&swarm.root]).await;
    swarm.change(vec![external(&signer, &[])], None).await;
    assert_eq!(
        swarm.cluster.spec.ca.external,
        [external(&signer, &pem(&swarm.root))],
        "it belongs to a root"
    );
    assert_eq!(signer.requests().len(), 1, "the new signer was tested");
    swarm.root.certificate().verify(&swarm.sign().await.unwrap(), now()).unwrap();
    assert_eq!(signer.requests().len(), 2);

    // Other settings need no signer that works.
    signer.conduct(Conduct::Status(500, "out of order".into()));
    swarm.change(swarm.cluster.spec.ca.external.clone(), None).await;
    let failed = swarm.sign().await.unwrap_err();
    let expected = format!("external CA {}: it answered 500 Internal Server Error: out of order", signer.url);
    assert_eq!(failed, Error::Unavailable(expected), "managers do not sign instead");
    swarm.change(Vec::new(), None).await;
    swarm.sign().await.unwrap();
}

#[tokio::test]
async fn managers_need_not_have_the_key() {
    let mut swarm = swarm();
    let next = RootCa::generate(now()).unwrap();
    let signer = listen(&next, &[&swarm.root, &next]).await;
    let to_next = || Some(NextRoot::External(next.certificate().clone()));
    let named = || vec![external(&signer, &pem(&next))];
    let refused = swarm.refused(Vec::new(), to_next()).await;
    assert!(refused.contains("external_cas: managers do not have the key"), "{refused}");
    swarm.change(named(), to_next()).await;
    let certificate = swarm.sign().await.unwrap();
    for root in [&swarm.root, &next] {
        root.certificate().verify(&certificate, now()).unwrap();
    }
    swarm.finish();
    assert!(swarm.cluster.root_ca.key.expose().is_empty());
    next.certificate().verify(&swarm.sign().await.unwrap(), now()).unwrap();
    let refused = swarm.refused(Vec::new(), None).await;
    assert!(refused.contains("external_cas: managers do not have the key"), "{refused}");

    // If managers have no key, neither of the two roots can cross-sign the other.
    let third = RootCa::generate(now()).unwrap();
    let other = listen(&third, &[&swarm.root, &next]).await;
    let all = vec![named().remove(0), external(&other, &pem(&third))];
    let refused = swarm.refused(all, Some(NextRoot::External(third.certificate().clone()))).await;
    assert!(refused.contains("neither can vouch"), "{refused}");

    // To a root of the managers' own: the external CA cross-signs it.
    swarm.cluster.spec.ca.force_rotate += 1;
    let spec = swarm.cluster.spec.clone();
    swarm.cluster.root_ca.last_forced_rotation = spec.ca.force_rotate - 1;
    swarm.change(named(), None).await;
    assert_eq!(signer.requests().last().unwrap()["profile"], "CA");
    let certificate = swarm.sign().await.unwrap();
    next.certificate().verify(&certificate, now()).unwrap();
    swarm.finish();
    signer::current_root_ca(&swarm.cluster)
        .unwrap()
        .unwrap()
        .certificate()
        .verify(&certificate, now())
        .unwrap();
}

#[tokio::test]
async fn managers_may_get_and_lose_the_key_of_the_same_root() {
    let mut swarm = swarm();
    let root = swarm.root.clone();
    let signer = listen(&root, &[&root]).await;
    let named = || vec![external(&signer, &[])];
    swarm.change(named(), Some(NextRoot::External(root.certificate().clone()))).await;
    assert!(swarm.cluster.root_ca.key.expose().is_empty() && swarm.cluster.root_ca.rotation.is_none());
    swarm.sign().await.unwrap();
    swarm.change(Vec::new(), Some(NextRoot::Own(root.clone()))).await;
    root.certificate().verify(&swarm.sign().await.unwrap(), now()).unwrap();
}

#[tokio::test]
async fn a_signer_that_signs_wrongly_is_refused() {
    let swarm = swarm();
    let (next, other) = (RootCa::generate(now()).unwrap(), RootCa::generate(now()).unwrap());
    let signer = listen(&swarm.root, &[&swarm.root]).await;
    signer.conduct(Conduct::Role(Role::Manager));
    let refused = swarm.refused(vec![external(&signer, &[])], None).await;
    assert!(refused.contains("nothing was changed") && refused.contains(&signer.url), "{refused}");
    assert!(refused.contains("the role \"swarm-manager\""), "{refused}");

    // It has the key of another root than the one that is wanted.
    let wrong = listen(&other, &[&swarm.root]).await;
    let named = vec![external(&wrong, &pem(&next))];
    let refused = swarm.refused(named, Some(NextRoot::External(next.certificate().clone()))).await;
    assert!(refused.contains("cannot recognise it as a signer of this swarm"), "{refused}");
}

#[tokio::test]
async fn bad_settings_are_named() {
    let swarm = swarm();
    let with = |url: &str| ExternalCa { url: url.into(), root: Vec::new() };
    let foreign = RootCa::generate(now()).unwrap();
    for (all, says) in [
        (vec![with("http://ca/sign")], "external_cas[0].url has the value \"http://ca/sign\": only https"),
        (
            vec![with("https://ca/sign"); 2],
            "external_cas[1].url has the value \"https://ca/sign\": it is named twice",
        ),
        (vec![with("https://ca/"); 9], "external_cas has the value \"9\": at most 8 are allowed"),
        (
            vec![ExternalCa { root: pem(&foreign), ..with("https://ca/") }],
            "external_cas[0].ca_cert: this is neither the swarm's root nor the next one",
        ),
    ] {
        let refused = swarm.refused(all, None).await;
        assert!(refused.contains(says), "{refused}");
    }
}

#[tokio::test]
async fn a_root_with_the_same_key_is_refused() {
    let swarm = swarm();
    // The same root, written in another way.
    let pem = format!("{}\n", swarm.root.certificate().pem());
    let again = RootCa::from_pem(&pem, swarm.root.key().expose_pem()).unwrap();
    let refused = swarm.refused(Vec::new(), Some(NextRoot::Own(again))).await;
    assert!(refused.contains("a new root needs a new key"), "{refused}");
}
