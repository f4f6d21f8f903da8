//! Responses that a browser would not send. Those of a real one are in the end-to-end test.

use identity::secrets::encode;
use identity::webauthn::{Ceremony, Key};
use ring::digest::{SHA256, digest};
use ring::signature::{Ed25519KeyPair, KeyPair};

const CEREMONY: Ceremony<'_> = Ceremony {
    origin: "https://mail.test",
    rp_id: "mail.test",
    challenge: "abc",
};
const CLIENT_DATA: &str =
    r#"{"type":"webauthn.get","challenge":"abc","origin":"https://mail.test","crossOrigin":false}"#;

#[test]
fn an_assertion_must_fit_in_every_part() {
    let key = register(&attested()).unwrap();
    let verify = |client: &str, rp_id: &str, flags: u8, seed: u8| {
        let data = authenticator_data(rp_id, flags);
        let signature = pair(seed).sign(&[data.as_slice(), digest(&SHA256, client.as_bytes()).as_ref()].concat());
        CEREMONY.verify(
            &key,
            &encode(client.as_bytes()),
            &encode(&data),
            &encode(signature.as_ref()),
        )
    };
    assert_eq!(verify(CLIENT_DATA, "mail.test", 1, 1), Some(7));
    assert_eq!(verify(CLIENT_DATA, "evil.test", 1, 1), None);
    assert_eq!(verify(CLIENT_DATA, "mail.test", 0, 1), None, "nobody was present");
    assert_eq!(verify(CLIENT_DATA, "mail.test", 1, 2), None, "another key");
    for (right, wrong) in [
        ("get", "create"),
        ("abc", "abd"),
        (".test", ".test:444"),
        ("false", "true"),
    ] {
        assert_eq!(
            verify(&CLIENT_DATA.replace(right, wrong), "mail.test", 1, 1),
            None,
            "{wrong}"
        );
    }
}

#[test]
fn a_credential_may_have_extensions_but_must_be_whole() {
    let data = attested();
    assert!(register(&[data.as_slice(), b"\xa1\x6bcredProtect\x02"].concat()).is_some());
    for length in 0..data.len() {
        assert_eq!(register(&data[..length]), None);
    }
    let before_key = &data[..data.len() - 42];
    for key in [&[0x81; 20_000][..], b"\x9b\x7f\xff\xff\xff\xff\xff\xff\xff"] {
        assert_eq!(register(&[before_key, key].concat()), None);
    }
}

fn register(data: &[u8]) -> Option<Key> {
    let length = u16::try_from(data.len()).unwrap().to_be_bytes();
    let object = [&b"\xa1\x68authData\x59"[..], &length, data].concat();
    let client = CLIENT_DATA.replace("get", "create");
    CEREMONY
        .register(&encode(client.as_bytes()), &encode(&object))
        .map(|(_, key)| key)
}

/// With an AAGUID, the id `id` and an Ed25519 key in COSE.
fn attested() -> Vec<u8> {
    let cose = b"\xa4\x01\x01\x03\x27\x20\x06\x21\x58\x20";
    [
        authenticator_data("mail.test", 0x41).as_slice(),
        &[0; 16],
        b"\0\x02id",
        cose,
        pair(1).public_key().as_ref(),
    ]
    .concat()
}

fn authenticator_data(rp_id: &str, flags: u8) -> Vec<u8> {
    [digest(&SHA256, rp_id.as_bytes()).as_ref(), &[flags, 0, 0, 0, 7]].concat()
}

fn pair(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}
