//! Settings, the stored policies, and lookups by another node.

use bytes::Bytes;
use mailstore::testing::TestStore;
use relay::policy::{FailureKind, Tlsa};
use relay::{RouteTls, SmartHost};
use state::DirectoryOp;
use transport::{CallError, Service};

use super::*;

fn domain(name: &str) -> Domain {
    Domain::parse(name).unwrap()
}

fn host(test: &TestStore) -> DirectoryHost {
    DirectoryHost {
        directory: test.store.directory().clone(),
        clock: test.clock.clone(),
        counters: Arc::default(),
    }
}

#[tokio::test(start_paused = true)]
async fn the_most_specific_setting_counts() {
    let test = TestStore::new(0).await;
    let set = async |name: &str, value: &str| {
        let (name, value) = (name.to_owned(), Some(value.to_owned()));
        test.directory_op(DirectoryOp::SetSetting { name, value }).await;
    };
    let rules = async |name: &str, route: &Route| {
        let rules = host(&test).rules(&domain(name), route).await.unwrap();
        (rules.enforces_policies, rules.requires_tls)
    };
    assert_eq!(rules("a.example", &Route::Mx).await, (false, false), "as upgraded");
    set("tls.enforce_policies", "on").await;
    set("tls.exempt.b.example", "on").await;
    set("tls.required.*", "on").await;
    set("tls.required.b.example", "off").await;
    set("tls.required.relay.example", "off").await;
    assert_eq!(rules("a.example", &Route::Mx).await, (true, true));
    assert_eq!(rules("b.example", &Route::Mx).await, (false, false));
    let smart_host = Route::SmartHost(SmartHost {
        host: "Relay.example".to_owned(),
        port: 25,
        tls: RouteTls::Opportunistic,
        login: None,
        pin: None,
    });
    assert_eq!(rules("a.example", &smart_host).await, (true, false));
}

#[tokio::test(start_paused = true)]
async fn a_full_bucket_keeps_its_policies_until_they_expire() {
    let test = TestStore::new(0).await;
    let names = (0..).map(|number| domain(&format!("d{number}.example")));
    let names = names.filter(|name| bucket(name) == "00/");
    let names: Vec<Domain> = names.take(BUCKET_POLICIES_MAX + 1).collect();
    let policy = |expires| CachedPolicy {
        expires,
        ..CachedPolicy::default()
    };
    let (host, last) = (host(&test), names.last().unwrap());
    for name in &names {
        store(&host.directory, name, policy(100), 0).await.unwrap();
    }
    assert_eq!(host.load(last).await, None);
    store(&host.directory, &names[0], policy(300), 0).await.unwrap();
    store(&host.directory, last, policy(400), 200).await.unwrap();
    assert_eq!(host.load(&names[0]).await, Some(policy(300)));
    assert_eq!(host.load(&names[1]).await, None);
    assert_eq!(host.load(last).await, Some(policy(400)));
}

/// Answers everything with its name.
struct Named(&'static str);

#[async_trait]
impl Discovery for Named {
    async fn dane(&self, _: &Domain, host: &str) -> Result<Option<Dane>, Failure> {
        let record = Tlsa {
            usage: 3,
            selector: 1,
            matching: 0,
            data: self.0.into(),
        };
        Ok(Some(Dane {
            names: vec![host.to_owned()],
            records: vec![record],
        }))
    }

    async fn sts_id(&self, _: &Domain) -> Option<String> {
        Some(self.0.to_owned())
    }

    async fn sts_policy(&self, _: &Domain, _: &str) -> Result<String, Failure> {
        Err(FailureKind::StsPolicyInvalid.because(self.0))
    }
}

/// Another node; without the service, an older one.
struct Peer(Option<Lookups>);

#[async_trait]
impl Rpc for Peer {
    fn node(&self) -> NodeId {
        NodeId(1)
    }

    async fn call(&self, _: NodeId, _: Class, _: ServiceId, request: Bytes, _: Duration) -> Result<Bytes, CallError> {
        let lookups = self
            .0
            .as_ref()
            .ok_or_else(|| CallError::Refused("no such service".to_owned()))?;
        let response = lookups.serve(NodeId(1), request).await;
        response.map_err(|Refused(why)| CallError::Refused(why))
    }

    fn is_reachable(&self, _: NodeId) -> bool {
        true
    }
}

#[tokio::test]
async fn the_node_with_the_uplink_looks_up_unless_it_is_too_old() {
    let there: Arc<dyn Discovery> = Arc::new(Named("there"));
    let lookups = Lookups(BTreeMap::from([("isp".to_owned(), there)]));
    for (peer, expected) in [(Peer(Some(lookups)), Named("there")), (Peer(None), Named("here"))] {
        let remote = Remote {
            rpc: Arc::new(peer),
            node: NodeId(2),
            uplink: "isp".to_owned(),
            local: Arc::new(Named("here")),
        };
        let to = domain("a.example");
        assert_eq!(remote.dane(&to, "mx").await, expected.dane(&to, "mx").await);
        assert_eq!(remote.sts_id(&to).await, expected.sts_id(&to).await);
        assert_eq!(remote.sts_policy(&to, "1").await, expected.sts_policy(&to, "1").await);
    }
}

#[test]
fn requests_and_responses_keep_their_format() {
    fixtures::v1!().check::<Request>("policy-request", PolicyProtocol::VERSION);
    fixtures::v1!().check::<Response>("policy-response", PolicyProtocol::VERSION);
}
