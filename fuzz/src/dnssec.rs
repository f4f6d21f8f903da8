//! DNSSEC validation through a name server on loopback that rearranges and damages validly signed records.
//!
//! Whatever the server does, a lookup fails or gives the true answer.

mod zones;

use dns::{Dns, RecordType, Resolver};
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::{Name, Record};
use tokio::net::UdpSocket;

use self::zones::ZONES;
use crate::RUNTIME;

/// The first byte chooses the name to look up, and each three after it are one edit. Returns whether there is an answer.
pub(crate) fn validate(data: &[u8]) -> bool {
    let Some((choice, edits)) = data.split_first() else {
        return false;
    };
    let (edits, _) = edits.as_chunks::<3>();
    let edits = &edits[..edits.len().min(EDITS_MAX)];
    let (name, truth) = pick(&ZONES.questions, *choice);
    let result = RUNTIME.block_on(async {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let resolver = Resolver::with_dnssec(&[socket.local_addr().unwrap()], ZONES.trust.clone()).unwrap();
        tokio::select! {
            biased;
            result = resolver.validated(name, RecordType::A) => result,
            () = serve(&socket, edits) => panic!("{name} takes more than {QUERIES_MAX} queries"),
        }
    });
    if result.is_ok() || edits.is_empty() {
        assert_eq!(result.as_ref(), Ok(truth), "{name}");
    }
    result.is_ok()
}

async fn serve(socket: &UdpSocket, edits: &[[u8; 3]]) {
    let mut buffer = [0; DATAGRAM_BYTES_MAX];
    for _ in 0..QUERIES_MAX {
        let (length, from) = socket.recv_from(&mut buffer).await.unwrap();
        let request = Message::from_vec(&buffer[..length]).unwrap();
        let query = request.queries[0].clone();
        let (name, kind) = (query.name().to_lowercase(), query.query_type());
        let mut response = ZONES.answer(&name, kind);
        response.metadata.id = request.metadata.id;
        response.add_query(query);
        for &[selector, operation, operand] in edits {
            // It selects queries by their type, and by the least number of labels.
            if *pick(&KINDS, selector) != kind || name.num_labels() < selector / 4 % 4 {
                continue;
            }
            let mut edited = response.clone();
            edit(&mut edited, &name, operation, operand);
            // The resolver would ignore a malformed datagram and wait for its timeout.
            if edited
                .to_vec()
                .is_ok_and(|it| it.len() <= DATAGRAM_BYTES_MAX && Message::from_vec(&it).is_ok())
            {
                response = edited;
            }
        }
        socket.send_to(&response.to_vec().unwrap(), from).await.unwrap();
    }
}

fn edit(response: &mut Message, name: &Name, operation: u8, operand: u8) {
    let rename = |records: &mut [Record]| records.iter_mut().for_each(|it| it.name = name.clone());
    let (variant, rrset) = (operation / 8, pick(&ZONES.rrsets, operand));
    let section = if variant.is_multiple_of(2) {
        &mut response.answers
    } else {
        &mut response.authorities
    };
    match operation % 8 {
        0 => {
            let other = ZONES.answer(&rrset[0].name, *pick(&KINDS, variant));
            replace_records(response, other);
            rename(&mut response.answers);
        }
        1 => {
            let other = Name::from_ascii(format!("{}.", pick(&ZONES.questions, operand).0)).unwrap();
            replace_records(response, ZONES.answer(&other, *pick(&KINDS, variant)));
            rename(&mut response.answers);
        }
        2 => section.extend_from_slice(rrset),
        3 => {
            *section = [rrset.as_slice(), section.as_slice()].concat();
            rename(&mut section[..rrset.len()]);
        }
        4 => section.truncate(usize::from(operand % 4)),
        5 if !section.is_empty() => drop(section.remove(usize::from(operand) % section.len())),
        6 => response.metadata.response_code = *pick(&[ResponseCode::NoError, ResponseCode::NXDomain], operand),
        _ => {
            let mut bytes = response.to_vec().unwrap();
            let at = (usize::from(operand) + 256 * usize::from(variant / 8)) % bytes.len();
            bytes[at] ^= 1 << (variant % 8);
            if let Ok(damaged) = Message::from_vec(&bytes) {
                replace_records(response, damaged);
            }
        }
    }
}

fn replace_records(response: &mut Message, other: Message) {
    response.metadata.response_code = other.metadata.response_code;
    (response.answers, response.authorities) = (other.answers, other.authorities);
}

fn pick<T>(items: &[T], byte: u8) -> &T {
    &items[usize::from(byte) % items.len()]
}

const KINDS: [RecordType; 4] = [RecordType::A, RecordType::DS, RecordType::NS, RecordType::DNSKEY];
const EDITS_MAX: usize = 8;
const QUERIES_MAX: usize = 1000;
const DATAGRAM_BYTES_MAX: usize = 1232;

#[test]
fn an_honest_server_gets_every_answer_through() {
    for choice in 0..u8::try_from(ZONES.questions.len()).unwrap() {
        assert!(validate(&[choice]));
    }
}
