//! Typed calls to a node with the same version of a protocol, an older one, or none.

use async_trait::async_trait;
use serde::Deserialize;

use super::*;
use crate::Service;
use crate::call::answered;
use crate::frame::Status;

#[derive(Serialize, Deserialize)]
enum OldRequest {
    Repeat(u32),
}

#[derive(Serialize, Deserialize)]
enum NewRequest {
    Repeat(u32),
    Echo(String),
}

struct Old;

impl Protocol for Old {
    type Request = OldRequest;
    type Response = String;
    const SERVICE: ServiceId = ServiceId(77);
    const VERSION: u8 = 1;
    const RESPONSE_BYTES_MAX: u64 = 16;
}

struct New<const VERSION: u8>;

impl<const VERSION: u8> Protocol for New<VERSION> {
    type Request = NewRequest;
    type Response = String;
    const SERVICE: ServiceId = Old::SERVICE;
    const VERSION: u8 = VERSION;
    const REQUEST_BYTES_MAX: u64 = 16;
}

struct OldNode;

impl Handler<Old> for OldNode {
    async fn handle(&self, from: NodeId, OldRequest::Repeat(count): OldRequest) -> Result<String, Refused> {
        match count {
            0 => Err(Refused::because("nothing to repeat")),
            count => Ok(from.0.to_string().repeat(count as usize)),
        }
    }
}

impl_service!(OldNode, Old);

const OLD: NodeId = NodeId(2);
const STARTING: NodeId = NodeId(3);
const GARBLED: NodeId = NodeId(4);
const DOWN: NodeId = NodeId(5);

struct Network;

#[async_trait]
impl Rpc for Network {
    fn node(&self) -> NodeId {
        NodeId(1)
    }

    async fn call(&self, to: NodeId, _: Class, id: ServiceId, request: Bytes, _: Duration) -> Result<Bytes, CallError> {
        assert_eq!(id, ServiceId(77));
        let (status, body) = match to {
            OLD => match OldNode.serve(self.node(), request).await {
                Ok(body) => (Status::Done, body),
                Err(Refused(reason)) => (Status::Refused, reason.into()),
            },
            STARTING => (Status::Unsupported, "service 77".into()),
            GARBLED => (Status::Done, Bytes::new()),
            _ => (Status::Unreachable, Bytes::new()),
        };
        answered(to, status, body)
    }

    fn is_reachable(&self, to: NodeId) -> bool {
        to != DOWN
    }
}

async fn call<const VERSION: u8>(to: NodeId, request: NewRequest) -> Result<String, RequestError> {
    New::<VERSION>::call(&Network, to, Class::Store, &request, Duration::from_secs(1)).await
}

#[tokio::test]
async fn an_old_node_answers_the_requests_it_knows() {
    assert_eq!(call::<1>(OLD, NewRequest::Repeat(3)).await.unwrap(), "111");
    for unknown in [
        call::<1>(OLD, NewRequest::Echo(String::new())).await,
        call::<2>(OLD, NewRequest::Repeat(3)).await,
        // The wording of format 1's release.
        Old::decode_result(Err(CallError::Refused(
            "unknown version 2, this program knows 1".into(),
        ))),
    ] {
        assert!(matches!(unknown, Err(RequestError::Unknown(_))), "{unknown:?}");
    }
}

#[tokio::test]
async fn a_starting_node_is_told_from_other_failures() {
    let error = async |to, count| call::<1>(to, NewRequest::Repeat(count)).await.unwrap_err();
    let reason = || "unsupported by node 3: service 77".to_owned();
    assert_eq!(error(STARTING, 1).await, RequestError::Starting(reason()));
    assert_eq!(CallError::from(error(STARTING, 1).await), CallError::Refused(reason()));
    assert_eq!(error(DOWN, 1).await, RequestError::Call(CallError::Unreachable(DOWN)));
    assert_eq!(error(GARBLED, 1).await, RequestError::Decode(CodecError::Empty));
    let refused = CallError::Refused("nothing to repeat".into());
    assert_eq!(error(OLD, 0).await, RequestError::Call(refused));
}

#[tokio::test]
async fn size_limits_hold_in_both_directions() {
    let error = call::<1>(OLD, NewRequest::Echo("12345".into())).await.unwrap_err();
    assert_eq!(error, RequestError::Encode(CodecError::TooLarge(16)));
    assert_eq!(CallError::from(error), CallError::TooLarge(16));
    assert!(call::<1>(OLD, NewRequest::Repeat(8)).await.is_ok());
    let refused = CallError::Refused("larger than 16 bytes".into());
    assert_eq!(
        call::<1>(OLD, NewRequest::Repeat(9)).await,
        Err(RequestError::Call(refused))
    );
}
