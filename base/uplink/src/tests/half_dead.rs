//! Lines that lie or half work.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

use super::*;

const LIES: [Lie; 4] = [
    Lie::OnlyAddress([203, 0, 113, 99]),
    Lie::Address([203, 0, 113, 99]),
    Lie::Address([10, 0, 0, 1]),
    Lie::Denial,
];
/// A server that speaks only when it is spoken to.
const WEB_SERVER: &str = "192.0.2.80:443";

/// Takes any data, and answers with the name of the line, or fails as the kernel does after a stall.
pub(super) struct Echo {
    line: String,
    stall: Option<Pin<Box<Sleep>>>,
}

impl Echo {
    pub(super) fn new(line: &str, stall_timeout: Option<Duration>) -> Self {
        Self {
            line: line.to_owned(),
            stall: stall_timeout.map(|limit| Box::pin(sleep(limit))),
        }
    }
}

impl AsyncRead for Echo {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if let Some(stall) = &mut self.stall {
            ready!(stall.as_mut().poll(cx));
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        buffer.put_slice(self.line.as_bytes());
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Echo {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// The line over which a large request was answered, or how it was interrupted.
async fn upload(uplinks: &Arc<Uplinks>) -> Result<String, Option<Interruption>> {
    let mut stream = uplinks.outbound().connect(WEB_SERVER.parse().unwrap()).await.unwrap();
    stream.write_all(&[0; 20_000]).await.unwrap();

    let mut name = Vec::new();
    let read = stream.read_buf(&mut name).await;
    read.map_err(|error| Interruption::in_text(&error.to_string()))?;
    Ok(String::from_utf8(name).unwrap())
}

fn resolver(uplinks: &Arc<Uplinks>, server: &str, caution: Caution) -> Arc<dyn Dns> {
    uplinks
        .dns(&[server.parse().unwrap()], &Dnssec::default(), Scope::ALL, caution)
        .unwrap()
}

async fn exchangers(dns: &dyn Dns, domain: &str) -> Result<usize, DnsError> {
    Ok(dns.mail_exchangers(&Domain::parse(domain).unwrap()).await?.len())
}

#[tokio::test(start_paused = true)]
async fn another_line_answers_in_place_of_a_liar() {
    for (server, lie, is_dead) in LIES
        .into_iter()
        .flat_map(|lie| [(RESOLVER, lie, false), (ROUTER, lie, true)])
    {
        let (net, uplinks) = office().await;
        let dns = resolver(&uplinks, server, Caution::Delivery);
        assert_eq!(exchangers(dns.as_ref(), "a.test").await, Ok(1));
        wait(10).await;

        net.0.lock().lies.insert("fibre".to_owned(), lie);
        net.cut(if is_dead { &["fibre"] } else { &[] });
        assert_eq!(exchangers(dns.as_ref(), "a.test").await, Ok(1), "{server} {lie:?}");
        let found = dns.addresses("mx.a.test").await.unwrap().known;
        assert_eq!(found, [IpAddr::from([192, 0, 2, 25])], "{server} {lie:?}");
        assert_eq!(exchangers(dns.as_ref(), "gone.test").await, Err(DnsError::NoSuchName));
        assert!(uplinks.has_false_dns());

        net.0.lock().lies.clear();
        net.cut(&[]);
        wait(60).await;
        assert!(!uplinks.has_false_dns());
        assert_eq!(line(uplinks.outbound(), SERVER, 50).await, "fibre");
    }
}

#[tokio::test(start_paused = true)]
async fn a_liar_on_the_only_line_gives_nothing_to_bounce_on_or_to_publish() {
    for lie in LIES {
        let net = Net::default();
        let uplinks = start(&net, &[]).await;
        net.0.lock().lies.insert("fibre".to_owned(), lie);

        let found = exchangers(resolver(&uplinks, ROUTER, Caution::Delivery).as_ref(), "a.test").await;
        assert!(found.is_err_and(|error| !error.is_answer()), "{lie:?}");
        let found = resolver(&uplinks, ROUTER, Caution::Proof)
            .addresses("fibre.a.test")
            .await;
        assert!(found.is_err_and(|error| !error.is_answer()), "{lie:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cache_in_front_of_a_liar_proves_no_address() {
    let net = Net::default();
    let uplinks = start(&net, &[]).await;
    let lie = |address| net.0.lock().lies.insert("fibre".to_owned(), Lie::BehindCache(address));

    lie([10, 0, 0, 1]);
    let dns = resolver(&uplinks, ROUTER, Caution::Delivery);
    assert!(dns.addresses("mx.a.test").await.unwrap().missing.is_some());

    lie([203, 0, 113, 99]);
    let dns = resolver(&uplinks, ROUTER, Caution::Proof);
    assert!(dns.addresses("fibre.a.test").await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_line_that_never_carried_connections_to_name_servers_is_judged_by_its_queries() {
    const PARENT: &str = "192.0.2.54:53";
    let net = Net::default();
    net.cut(&[PARENT]);
    let uplinks = start(&net, &["fibre", "dsl"]).await;
    uplinks.add_proven_targets(&[PARENT.parse().unwrap()]);
    uplinks.set_targets(TargetKind::ParentZone, vec![PARENT.parse().unwrap()]);

    wait(60).await;
    assert_eq!(states(&uplinks), [State::Up; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_stalled_transfer_moves_to_the_next_line_and_then_the_first_is_named() {
    let (net, uplinks) = office().await;
    net.0.lock().narrow.insert("fibre".to_owned());

    assert_eq!(upload(&uplinks).await, Err(Some(Interruption::Stalled)));
    assert_eq!(uplinks.all()[0].weaknesses(), []);
    assert_eq!(upload(&uplinks).await.as_deref(), Ok("dsl"));
    assert!(matches!(uplinks.all()[0].weaknesses()[..], [Weakness::Stalls(_)]));
}

#[tokio::test(start_paused = true)]
async fn a_server_whose_tls_fails_is_tried_over_each_free_line_in_turn() {
    let (_, uplinks) = office().await;
    for expected in ["fibre", "dsl", "fibre"] {
        assert_eq!(line(uplinks.outbound(), WEB_SERVER, 50).await, expected);
        uplinks.outbound().distrust(WEB_SERVER.parse().unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn the_only_line_works_around_a_wrong_mtu() {
    let net = Net::default();
    let uplinks = start(&net, &[]).await;
    net.0.lock().narrow.insert("fibre".to_owned());

    assert_eq!(upload(&uplinks).await, Err(Some(Interruption::Stalled)));
    assert_eq!(upload(&uplinks).await.as_deref(), Ok("fibre"));
    assert!(matches!(&uplinks.all()[0].weaknesses()[..], [Weakness::Stalls(text)] if text.contains("MTU")));
}

#[tokio::test(start_paused = true)]
async fn a_lossy_line_yields_until_it_is_steady_again() {
    let (net, uplinks) = office().await;
    net.0.lock().lossy.insert("fibre".to_owned());
    wait(60).await;
    assert!(matches!(uplinks.all()[0].weaknesses()[..], [Weakness::Lossy(_)]));
    assert_eq!(line(uplinks.outbound(), SERVER, 50).await, "dsl");

    net.0.lock().lossy.clear();
    wait(300).await;
    assert_eq!(line(uplinks.outbound(), SERVER, 50).await, "fibre");
}

#[tokio::test(start_paused = true)]
async fn a_flapping_line_yields_to_a_steady_one_but_not_to_a_hotspot() {
    let (net, uplinks) = office().await;
    for _ in 0..3 {
        net.cut(&["fibre"]);
        wait(20).await;
        net.cut(&[]);
        wait(20).await;
    }
    wait(300).await;
    assert_eq!(uplinks.all()[0].weaknesses(), [Weakness::Flapping]);
    assert_eq!(line(uplinks.outbound(), SERVER, 50).await, "dsl");

    net.cut(&["dsl"]);
    wait(20).await;
    assert_eq!(line(uplinks.outbound(), SERVER, 50).await, "fibre");
}

#[tokio::test(start_paused = true)]
async fn a_dead_spare_is_found_within_a_day() {
    let (net, uplinks) = office().await;
    wait(3600).await;
    assert_eq!(uplinks.all()[2].weaknesses(), []);

    net.cut(&["mobile"]);
    wait(24 * 3600).await;
    assert!(matches!(uplinks.all()[2].weaknesses()[..], [Weakness::DeadSpare(_)]));

    net.cut(&[]);
    wait(700).await;
    assert_eq!(uplinks.all()[2].weaknesses(), []);
}

#[tokio::test(start_paused = true)]
async fn dns_follows_a_phone_into_its_new_subnet() {
    let (net, uplinks) = office().await;
    let dns = resolver(&uplinks, ROUTER, Caution::Usual);
    net.0.lock().new_router = Some([192, 168, 77, 1].into());
    net.cut(&["fibre", "dsl", "192.168.3.1:53"]);
    wait(20).await;

    let answer = timeout(Duration::from_secs(5), dns.names([192, 0, 2, 1].into())).await;
    assert_eq!(answer, Ok(Ok(vec!["mobile".to_owned()])));
}
