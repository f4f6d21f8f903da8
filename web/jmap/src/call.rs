//! Runs the method calls of one request in order (RFC 8620 3).

use std::collections::{BTreeMap, BTreeSet};

use jmap_proto::{Invocation, MethodError, Object, References, Request, weight};
use mailstore::AccountMail;
use memory::Busy;
use serde_json::{Value, json};
use tokio::sync::{Mutex, oneshot};

use crate::{Context, Error, Reply, User, methods, short_state};

/// What the method calls of one request share.
pub(crate) struct Call {
    pub(crate) context: Context,
    pub(crate) user: User,
    using: BTreeSet<String>,
    created_ids: BTreeMap<String, String>,
    /// Failures are kept too, so that a request waits only once for a group that does not answer.
    accounts: Mutex<BTreeMap<String, Result<AccountMail, Error>>>,
    pub(crate) implicit: Vec<(String, Reply)>,
}

impl Call {
    /// Returns the Response object without `sessionState`.
    ///
    /// It stops when `client` is closed, but never between the start of its first write and the end of its last. A new
    /// email that waits for memory has not started.
    pub(crate) async fn run(
        context: Context,
        user: User,
        request: Request,
        mut client: oneshot::Sender<()>,
    ) -> Result<Object, Busy> {
        let is_write = |(name, ..): &(String, Object, String)| !methods::is_read_only(name);
        let first_write = request.method_calls.iter().position(is_write).unwrap_or(usize::MAX);
        let writes = first_write..=request.method_calls.iter().rposition(is_write).unwrap_or(0);
        let reserved = memory::Request::current();
        let returns_ids = request.created_ids.is_some();
        let mut call = Self {
            context,
            user,
            using: request.using,
            created_ids: request.created_ids.unwrap_or_default(),
            accounts: Mutex::default(),
            implicit: Vec::new(),
        };
        let (mut responses, mut references, mut bytes) = (Vec::new(), References::default(), 0);
        for (index, (name, arguments, call_id)) in request.method_calls.into_iter().enumerate() {
            let may_refuse = index == first_write && methods::only_creates_one_email(&name, &arguments);
            if index == first_write && !may_refuse {
                reserved.wait_longer();
            }
            let reply = match references.resolve(arguments, &responses) {
                Ok(arguments) if bytes <= RESPONSE_BYTES_MAX => tokio::select! {
                    biased;
                    () = client_left(&mut client, writes.contains(&index), may_refuse) => return Err(Busy),
                    reply = call.invoke(&name, arguments) => reply,
                },
                Ok(_) => Err(Error(
                    MethodError::new("requestTooLarge").describe("the response is full"),
                )),
                Err(error) => Err(Error(error)),
            };
            if may_refuse {
                let has_created = |reply: &Value| reply.get("created").is_some_and(Value::is_object);
                if reserved.was_refused() && !reply.as_ref().is_ok_and(has_created) {
                    return Err(Busy);
                }
                reserved.wait_longer();
            }
            for (name, reply) in std::iter::once((name, reply)).chain(call.implicit.drain(..)) {
                let (name, arguments) = match reply {
                    Ok(arguments) => (name, arguments),
                    Err(Error(error)) => ("error".to_owned(), json!(error)),
                };
                bytes += weight(&arguments);
                responses.push(Invocation {
                    name,
                    arguments,
                    call_id: call_id.clone(),
                });
            }
            // The values and their text. The result of a write is returned in any case.
            let is_between_writes = writes.contains(&index) && writes.contains(&(index + 1));
            tokio::select! {
                biased;
                _ = memory::finish_work(2 * bytes) => {}
                () = client.closed(), if !is_between_writes => return Err(Busy),
            }
            if index < first_write && reserved.was_refused() {
                return Err(Busy);
            }
        }
        let mut response = Object::from_iter([("methodResponses".to_owned(), responses.into())]);
        response.extend(returns_ids.then(|| ("createdIds".to_owned(), json!(call.created_ids))));
        Ok(response)
    }

    /// An account. It passes one read barrier per request.
    pub(crate) async fn account(&self, id: &str) -> Result<AccountMail, Error> {
        let mut accounts = self.accounts.lock().await;
        if let Some(known) = accounts.get(id) {
            return known.clone();
        }
        let opened = Box::pin(self.user.open(id)).await;
        accounts.insert(id.to_owned(), opened.clone());
        opened
    }

    /// An account, for a method that shared accounts do not support.
    pub(crate) async fn own_account(&self, id: &str) -> Result<AccountMail, Error> {
        let mail = self.account(id).await?;
        if mail.is_shared() {
            return Err(MethodError::new("accountNotSupportedByMethod").into());
        }
        Ok(mail)
    }

    /// An account, for a method that changes it.
    pub(crate) async fn writable_account(&self, id: &str) -> Result<AccountMail, Error> {
        let mail = self.account(id).await?;
        if mail.permissions().await?.is_read_only() {
            return Err(MethodError::new("accountReadOnly").into());
        }
        Ok(mail)
    }

    /// Replaces `#` and a known creation id with the id of the object (RFC 8620 5.3).
    pub(crate) fn resolve(&self, id: &str) -> String {
        let created = id.strip_prefix('#').and_then(|creation| self.created_ids.get(creation));
        created.map_or(id, String::as_str).to_owned()
    }

    /// Makes a creation id known before its method returns.
    pub(crate) fn note_created(&mut self, creation_id: &str, id: &str) {
        self.created_ids.insert(creation_id.to_owned(), id.to_owned());
    }

    /// Adds the response of an implicit call after that of the current method.
    pub(crate) fn respond_also(&mut self, name: &'static str, reply: Reply) {
        self.implicit.push((name.to_owned(), reply));
    }

    /// Whether the client has opted in to a capability.
    pub(crate) fn uses(&self, capability: &str) -> bool {
        self.using.contains(capability)
    }

    async fn invoke(&mut self, name: &str, mut arguments: Object) -> Reply {
        let unknown = || MethodError::new("unknownMethod");
        let (capability, handler) = methods::find(name).ok_or_else(unknown)?;
        // RFC 8620 1.8.
        if !self.uses(capability) {
            return Err(unknown().describe(format!("add {capability} to \"using\"")).into());
        }
        if name == "Core/echo" {
            return handler(self, arguments).await;
        }
        // Libraries send null for what is not set, also for the arguments of other methods.
        arguments.retain(|_, value| !value.is_null());
        for id in arguments
            .get_mut("ids")
            .and_then(Value::as_array_mut)
            .into_iter()
            .flatten()
        {
            if let Value::String(id) = id {
                *id = self.resolve(id);
            }
        }
        let given = short_state::expand(self, name, &mut arguments).await?;
        let mut response = handler(self, arguments).await?;
        short_state::shorten(self, name, &given, &mut response).await;
        let mut implicit = std::mem::take(&mut self.implicit);
        for (name, reply) in &mut implicit {
            if let Ok(response) = reply {
                short_state::shorten(self, name, &given, response).await;
            }
        }
        self.implicit = implicit;
        for (creation_id, object) in response.get("created").and_then(Value::as_object).into_iter().flatten() {
            if let Some(id) = object.get("id").and_then(Value::as_str) {
                self.note_created(creation_id, id);
            }
        }
        Ok(response)
    }
}

/// Returns when a method is to be stopped. A write never is, but it may lose its place in the queue for memory.
async fn client_left(client: &mut oneshot::Sender<()>, is_writing: bool, may_refuse: bool) {
    client.closed().await;
    if may_refuse {
        memory::Request::current().stop_waiting();
    }
    if is_writing {
        std::future::pending::<()>().await;
    }
}

/// Once the responses take this much memory, the remaining calls are refused.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
