//! A node's session at the edge: login, pairing, the list of members, and outbound connections.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU8};
use std::time::Duration;

use core_types::BoxFuture;
use listener::{BoxStream, Permit};
use quinn::{Connection, Incoming};
use tokio::sync::{SemaphorePermit, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use transport::Tunnel;

use super::{HANDSHAKE_TIMEOUT, Server};
use crate::protocol::{
    Answer, Hello, MESSAGE_BYTES_MAX, Notice, Offer, Purpose, Request, digest, receive, receive_up_to, send,
};
use crate::quic::{self, Stream};
use crate::{Connected, Error, Members, Refusal, State};

pub(super) struct Session {
    pub(super) connection: Connection,
    pub(super) hello: Hello,
    is_tcp: bool,
    /// It has left an offer unanswered, and has not been heard since.
    pub(super) is_silent: AtomicBool,
    /// From its last heartbeat.
    pub(super) health: AtomicU8,
    /// Its node has a newer session.
    pub(super) is_superseded: watch::Sender<bool>,
}

impl Session {
    /// The stream for the connection's bytes, if the node takes it.
    pub(super) async fn offer(self: Arc<Self>, offer: Offer) -> Option<(Arc<Self>, Stream)> {
        let mut stream = Stream::open(&self.connection).await.ok()?;
        send(&mut stream, &offer).await.ok()?;
        let is_taken: bool = receive(&mut stream).await.ok()?;
        self.is_silent.store(false, Relaxed);
        is_taken.then_some((self, stream))
    }

    pub(super) async fn superseded(&self) {
        let _ = self.is_superseded.subscribe().wait_for(|is| *is).await;
    }

    fn is_in(&self, members: &Members) -> bool {
        let listed = members.get(&self.hello.node);
        listed.is_some_and(|listed| transport::is_successor(&self.hello.key_history, listed, &self.hello.key))
    }

    fn describe(&self) -> Connected {
        Connected {
            node: self.hello.node,
            line: self.hello.line.clone(),
            address: self.connection.remote_address().ip().to_canonical(),
            is_tcp: self.is_tcp,
        }
    }
}

impl Server {
    pub(super) fn serve_node(
        self: Arc<Self>,
        incoming: Incoming,
        handshake: Permit,
        tunnel: Option<Tunnel>,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let from = super::canonical(incoming.remote_address());
            let Ok(Ok((session, mut control))) = timeout(HANDSHAKE_TIMEOUT, greet(incoming, tunnel.is_some())).await
            else {
                return tracing::debug!(%from, "a handshake did not complete");
            };
            let (answer, node) = (self.admit(&session), session.hello.node);
            if answer.is_err() || matches!(session.hello.purpose, Purpose::Pair(_) | Purpose::Unpair) {
                match answer {
                    Ok(()) => tracing::info!(%from, %node, "the pairing changed"),
                    Err(refusal) => tracing::info!(%from, %node, %refusal, "node refused"),
                }
                let tell = async { tokio::join!(send(&mut control, &answer), session.connection.closed()) };
                let _ = timeout(HANDSHAKE_TIMEOUT, tell).await;
                return;
            }
            drop(handshake);
            tunnel.iter().for_each(Tunnel::set_authenticated);
            quic::admit(&session.connection);
            tracing::info!(%from, %node, uplink = session.hello.line.uplink(), "node connected");
            if let Err(error) = self.serve_session(&session, control).await {
                tracing::info!(%from, %node, %error, "node disconnected");
            }
            quic::close(&session.connection);
            self.sessions.lock().retain(|other| !Arc::ptr_eq(other, &session));
        })
    }

    fn admit(&self, session: &Arc<Session>) -> Answer<()> {
        let (mut state, hello) = (self.state.lock(), &session.hello);
        match (hello.purpose, session.is_in(&state.members)) {
            // The cluster may have failed to record the pairing.
            (Purpose::Pair(_), true) => Ok(()),
            (Purpose::Pair(secret), false) if state.accepts(&secret) => {
                self.set_members(&mut state, Members::from([(hello.node, hello.key)]))
            }
            (Purpose::Pair(_), false) => Err(Refusal::WrongCode),
            (_, false) => Err(Refusal::NotMember),
            (Purpose::Unpair, true) => self.set_members(&mut state, Members::new()),
            (purpose, true) => {
                let mut sessions = self.sessions.lock();
                for earlier in sessions.iter().filter(|it| it.hello.node == hello.node) {
                    if earlier.is_superseded.send_replace(true) || matches!(purpose, Purpose::Replace) {
                        quic::close(&earlier.connection);
                    }
                }
                sessions.push(Arc::clone(session));
                Ok(())
            }
        }
    }

    fn set_members(&self, state: &mut State, members: Members) -> Answer<()> {
        if state.members == members {
            return Ok(());
        }
        let next = state.with_members(members, &*self.entropy);
        if let Err(error) = (self.store)(&next) {
            tracing::error!(%error, "cannot store the list of nodes");
            return Err(Refusal::Storage);
        }
        *state = next;
        tracing::info!(count = state.members.len(), "the list of nodes changed");
        self.members_digest.send_replace(digest(&state.members));
        for expelled in self.sessions.lock().extract_if(.., |it| !it.is_in(&state.members)) {
            quic::close(&expelled.connection);
        }
        Ok(())
    }

    async fn serve_session(self: &Arc<Self>, session: &Arc<Session>, mut control: Stream) -> Result<(), Error> {
        send(&mut control, &Answer::Ok(())).await?;
        let (mut members_digest, mut told, mut requests) = (self.members_digest.subscribe(), None, JoinSet::new());
        loop {
            let notice = Notice {
                observed: session.describe().address,
                members_digest: *members_digest.borrow_and_update(),
            };
            if told.replace(notice) != Some(notice) {
                send(&mut control, &notice).await?;
            }
            tokio::select! {
                biased;
                _ = members_digest.changed() => {}
                Some(_) = requests.join_next() => {}
                stream = Stream::accept(&session.connection) => {
                    requests.spawn(Arc::clone(self).serve_request(Arc::clone(session), stream?));
                }
                Ok(heartbeat) = session.connection.read_datagram() => {
                    session.is_silent.store(false, Relaxed);
                    session.health.store(heartbeat.first().copied().unwrap_or_default(), Relaxed);
                }
            }
        }
    }

    async fn serve_request(self: Arc<Self>, session: Arc<Session>, mut stream: Stream) -> Result<(), Error> {
        match receive_up_to(&mut stream, MESSAGE_BYTES_MAX).await? {
            Request::Connect(address) => {
                let connected = tokio::select! {
                    biased;
                    _ = stream.writer.stopped() => return Ok(()),
                    connected = self.connect(address) => connected,
                };
                let answer: Answer<()> = connected.as_ref().map(|_| ()).map_err(|refusal| *refusal);
                send(&mut stream, &answer).await?;
                let (remote, _permit) = connected?;
                self.splicer.splice(remote, stream).await;
                Ok(())
            }
            Request::SetMembers(members) => {
                let answer = match &mut *self.state.lock() {
                    state if session.is_in(&state.members) => self.set_members(state, members),
                    _ => Err(Refusal::NotMember),
                };
                send(&mut stream, &answer).await
            }
            Request::ListNodes => {
                let nodes = Vec::from_iter(self.ranked().iter().map(|session| session.describe()));
                send(&mut stream, &Answer::Ok(nodes)).await
            }
        }
    }

    async fn connect(&self, address: SocketAddr) -> Answer<(BoxStream, SemaphorePermit<'_>)> {
        if !SMTP_PORTS.contains(&address.port()) || !outbound::is_public(address.ip()) {
            return Err(Refusal::Destination);
        }
        let permit = self.free_outbound.try_acquire().map_err(|_| Refusal::Busy)?;
        match timeout(CONNECT_TIMEOUT, self.outbound.connect(address)).await {
            Ok(Ok(remote)) => Ok((remote, permit)),
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Err(Refusal::ConnectionRefused),
            _ => Err(Refusal::Unreachable),
        }
    }
}

/// Completes the handshake, and checks that the peer has the key that it names.
async fn greet(incoming: Incoming, is_tcp: bool) -> Result<(Arc<Session>, Stream), Error> {
    let connection = incoming.await.map_err(Error::failed)?;
    let mut control = Stream::accept(&connection).await?;
    let hello: Hello = receive(&mut control).await?;
    if !quic::is_signed(&hello.key, &quic::challenge(&connection)?, &hello.signature) {
        return Err(Refusal::NotMember.into());
    }
    let session = Session {
        connection,
        hello,
        is_tcp,
        is_silent: AtomicBool::new(false),
        health: AtomicU8::default(),
        is_superseded: watch::Sender::new(false),
    };
    Ok((Arc::new(session), control))
}

const SMTP_PORTS: [u16; 3] = [25, 465, 587];
/// Nodes usually give up sooner.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);
