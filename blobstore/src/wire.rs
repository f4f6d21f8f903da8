//! What nodes ask each other about blobs.
//!
//! Every request and answer begins with a version (`core_types::codec`) and fits one frame of the transport. A whole
//! encoded blob goes in one `Put`; a larger one as `Begin`, each `Frame`, and `Commit`. What arrives is
//! verified frame by frame against the blob's name, so nobody's word has to be trusted.

use bytes::Bytes;
use core_types::{BlobId, GroupId};
use serde::{Deserialize, Serialize};
use transport::{Protocol, ServiceId};

use crate::format::Outline;

/// How far a sender may be ahead of the first frame that is not answered, after [`Request::BeginPipelined`].
pub(crate) const FRAMES_IN_FLIGHT: usize = 4;

/// What is asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Make this blob durable; the whole encoded file.
    Put { id: BlobId, file: Bytes },
    /// A large blob follows under this number of the sender's.
    Begin {
        transfer: u64,
        id: BlobId,
        outline: Outline,
    },
    /// Its next frame.
    Frame { transfer: u64, index: u32, encoded: Bytes },
    /// Make it durable.
    Commit { transfer: u64, id: BlobId },
    /// Forget it.
    Abort { transfer: u64 },
    /// What does the blob consist of?
    Describe { id: BlobId },
    /// One frame of it, compressed.
    ReadFrame { id: BlobId, index: u32 },
    /// Which of these are there?
    Has { ids: Vec<BlobId> },
    /// Of the blobs above `after` up to `through` to which this group refers: are those that are there the ones with this
    /// digest?
    Compare {
        group: GroupId,
        after: Option<BlobId>,
        through: BlobId,
        digest: [u8; 32],
    },
    /// The encoded files of these blobs, if they are small. A node below feature level 8 refuses it.
    ReadFiles { ids: Vec<BlobId> },
    /// As `Describe`, from an asker that understands [`Response::Downloading`]. A node below feature level 8 refuses it.
    Open { id: BlobId },
    /// As `Begin`, from a sender that has several frames in flight. A node below feature level 8 refuses it.
    BeginPipelined {
        transfer: u64,
        id: BlobId,
        outline: Outline,
    },
    /// The header of a cold blob, if the node keeps it. A node below feature level 9 refuses it.
    ReadHeader { id: BlobId },
}

/// The response to a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Response {
    /// It is durable.
    Stored,
    /// Frames that have arrived.
    Received { frames: u32 },
    /// The bytes do not give that name: the asker should look at its own copy.
    WrongHash,
    /// No space.
    Full,
    /// No such blob, or no such transfer (any more).
    Missing,
    /// What the blob consists of.
    Outline(Outline),
    /// A frame.
    Frame(Bytes),
    /// For each id whether it is there.
    Has(Vec<bool>),
    /// It cannot be done now; why.
    Failed(String),
    /// They are.
    Same,
    /// They are not.
    Differs,
    /// The files of as many of the ids as fit, from the first. `None` for one that has to be read frame by frame.
    Files(Vec<Option<Bytes>>),
    /// The blob is on its way from the cold tier. Ask again.
    Downloading,
    /// The header of a cold blob, and the size of the whole blob.
    Header { bytes: Bytes, size: u64 },
}

pub(crate) struct BlobProtocol;

impl Protocol for BlobProtocol {
    type Request = Request;
    type Response = Response;
    const SERVICE: ServiceId = ServiceId::BLOB;
    const VERSION: u8 = 1;
}

#[cfg(test)]
mod format_tests {
    use super::*;

    #[test]
    fn messages_keep_their_bytes() {
        fixtures::v1!().check_with(
            "request",
            |request| BlobProtocol::encode_request(request).unwrap(),
            BlobProtocol::decode_request,
        );
        fixtures::v1!().check_with(
            "response",
            |response| BlobProtocol::encode_response(response).unwrap(),
            BlobProtocol::decode_response,
        );
    }
}
