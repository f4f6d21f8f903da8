//! The worker with the real relay client: what that says of a domain, and what becomes of the domain's other mail.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use core_types::Domain;
use core_types::limits::{QUEUE_DELAY_REPORT, RELAY_DOMAIN_REST_MAX};
use listener::BoxStream;
use mailstore::testing::TestStore;
use parking_lot::Mutex;
use platform::SeededEntropy;
use queue::Worker;
use relay::{Addresses, ClientTls, Dns, DnsError, MailExchanger, Outbound, RelayClient, Settings};
use state::rows::QueuedRecipient;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, DuplexStream};

use crate::elsewhere::{message_to, sent_to, submitted};
use crate::support::{entries, inbox, pass, start, worker};

/// One mail server for every domain, with an address of each kind; there is no way to the newer one. It takes small messages.
#[derive(Clone, Default)]
struct Site(Arc<Mutex<Vec<String>>>);

impl Site {
    async fn serve(self, stream: DuplexStream) -> io::Result<()> {
        let mut stream = BufReader::new(stream);
        let mut reply = "220 mx.example";
        let mut in_data = false;
        loop {
            stream.write_all(format!("{reply}\r\n").as_bytes()).await?;
            let mut line = String::new();
            while line.is_empty() || (in_data && line != ".\r\n") {
                line.clear();
                if stream.read_line(&mut line).await? == 0 {
                    return Ok(());
                }
            }
            in_data = line.starts_with("DATA");
            reply = match line.split([' ', '\r']).next() {
                Some("EHLO") => "250-mx.example\r\n250 SIZE 100",
                Some("DATA") => "354 go",
                _ => "250 2.0.0 ok",
            };
            self.0.lock().push(line);
        }
    }

    fn taken(&self) -> usize {
        self.0.lock().iter().filter(|line| *line == ".\r\n").count()
    }
}

#[async_trait]
impl Outbound for Site {
    async fn connect(&self, address: SocketAddr) -> io::Result<BoxStream> {
        if address.is_ipv6() {
            return Err(io::ErrorKind::NetworkUnreachable.into());
        }
        let (ours, theirs) = tokio::io::duplex(8 * 1024);
        tokio::spawn(self.clone().serve(theirs));
        Ok(Box::new(ours))
    }
}

#[async_trait]
impl Dns for Site {
    async fn mail_exchangers(&self, _: &Domain) -> Result<Vec<MailExchanger>, DnsError> {
        Ok(Vec::new())
    }

    async fn addresses(&self, _: &str) -> Result<Addresses, DnsError> {
        let known = ["192.0.2.1", "2001:db8::1"].map(|address| address.parse().unwrap());
        Ok(known.to_vec().into())
    }
}

/// A server that accepts connections, and never says a word.
#[derive(Clone, Default)]
struct Mute(Arc<AtomicUsize>);

#[async_trait]
impl Outbound for Mute {
    async fn connect(&self, _: SocketAddr) -> io::Result<BoxStream> {
        self.0.fetch_add(1, Ordering::Relaxed);
        let (ours, theirs) = tokio::io::duplex(1024);
        tokio::spawn(async move {
            let _theirs = theirs;
            std::future::pending::<()>().await;
        });
        Ok(Box::new(ours))
    }
}

fn client(outbound: Arc<dyn Outbound>) -> Arc<RelayClient> {
    let settings = Settings {
        hostname: "mx.example.test".to_owned(),
        port: 25,
        allow_private: false,
        ipv4: true,
        ipv6: true,
    };
    let (tls, dns) = (ClientTls::new(None).unwrap(), Arc::new(Site::default()));
    Arc::new(RelayClient::new(
        settings,
        tls,
        dns,
        outbound,
        Arc::new(SeededEntropy::new(1)),
    ))
}

#[tokio::test(start_paused = true)]
async fn a_server_that_says_nothing_is_asked_for_all_its_mail_at_once_and_the_senders_hear_of_it() {
    let (test, mute) = (TestStore::new(1).await, Mute::default());
    start(Worker {
        relay: client(Arc::new(mute.clone())),
        ..worker(&test, 1)
    });
    for _ in 0..30 {
        sent_to(
            &test,
            &submitted(&test),
            &["a@one.example"],
            QueuedRecipient::NOTIFY_DELAY,
        )
        .await;
    }
    pass(
        &test,
        QUEUE_DELAY_REPORT + RELAY_DOMAIN_REST_MAX + Duration::from_secs(1800),
    )
    .await;
    assert_eq!(inbox(&test, &test.accounts[0]).await.len(), 30);
    // By both kinds of addresses each time.
    let connections = mute.0.load(Ordering::Relaxed);
    assert!(connections <= 20, "{connections}");
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_too_large_comes_back_at_once_and_holds_up_no_other() {
    let (test, site) = (TestStore::new(1).await, Site::default());
    start(Worker {
        relay: client(Arc::new(site.clone())),
        ..worker(&test, 1)
    });
    let large = [b"Subject: x\r\n\r\n".as_slice(), &[b'x'; 200], b"\r\n"].concat();
    let notify = QueuedRecipient::NOTIFY_FAILURE;
    message_to(&test, &submitted(&test), &large, &["a@one.example"], notify).await;
    pass(&test, Duration::from_secs(5)).await;
    sent_to(&test, &submitted(&test), &["a@one.example"], notify).await;
    pass(&test, Duration::from_secs(5)).await;
    let reports = inbox(&test, &test.accounts[0]).await;
    assert_eq!((site.taken(), reports.len()), (1, 1));
    assert!(reports[0].contains("Status: 5.3.4\r\n"), "{}", reports[0]);
    assert!(entries(&test).await.is_empty());
}
