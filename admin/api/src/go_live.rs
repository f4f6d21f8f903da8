//! The go-live check: whether a domain can be relied on for mail with the Internet.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// For [`crate::endpoints::CHECK_GO_LIVE`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct GoLiveRequest {
    /// Keep the last result of the connection to the outside address's server. For a client that asks repeatedly.
    pub reuse_connection_test: bool,
}

/// For [`crate::endpoints::SEND_GO_LIVE_MESSAGE`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GoLiveMessage {
    /// An address outside the cluster. Later checks test the connection to its server.
    pub to: String,
    /// The address in the domain that sends the message and gets the answer; `postmaster` if absent.
    #[serde(default)]
    pub from: Option<String>,
}

/// The result of the go-live check of a domain. Times are milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GoLive {
    /// The domain.
    pub domain: String,
    /// Whether every step has passed.
    pub ready: bool,
    /// Whether that has ever been so.
    pub was_ready: bool,
    /// When the check was made; `null` if it never was.
    pub checked: Option<u64>,
    /// The server name for clients.
    pub hostname: String,
    /// Where users log in, if the answering node serves HTTPS.
    pub login_url: Option<String>,
    /// The recipient of the last test message.
    pub outside_address: Option<String>,
    /// Its sender.
    pub inside_address: Option<String>,
    /// One for each [`StepName`], in its order.
    pub steps: Vec<Step>,
}

impl GoLive {
    /// The result of one step.
    #[must_use]
    pub fn step(&self, name: StepName) -> Option<&Step> {
        self.steps.iter().find(|step| step.name == name)
    }
}

/// What a step proves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StepName {
    /// The required records are published.
    Dns,
    /// The sending addresses have PTR records that lead back to them.
    ReverseDns,
    /// Another server has accepted a message, and still takes connections.
    Outbound,
    /// Clients get a certificate from an authority, for the right name.
    Certificate,
    /// A message from outside has reached a mailbox.
    Inbound,
    /// A complete backup exists, and is not overdue.
    Backup,
    /// Every destination of alerts has accepted a test.
    Alerts,
}

/// The state of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StepState {
    /// It has passed.
    Ok,
    /// The result is expected soon.
    Waiting,
    /// It needs a test that the administrator starts.
    Untested,
    /// It has failed.
    Failed,
}

/// The result of one step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Step {
    /// Which step.
    pub name: StepName,
    /// Whether it has passed.
    pub state: StepState,
    /// Why, as a word such as `port_blocked`. Later versions add causes.
    pub cause: String,
    /// The names and addresses in `message`, for a client that words the cause itself.
    pub values: BTreeMap<String, String>,
    /// The cause as a sentence.
    pub message: String,
    /// What to do; empty if nothing.
    pub advice: String,
    /// The error or reply behind the cause.
    pub detail: Option<String>,
    /// When the proof was made.
    pub time: Option<u64>,
}

impl Step {
    /// Whether it has this cause.
    #[must_use]
    pub fn is(&self, cause: Cause) -> bool {
        self.cause == cause.entry().0
    }

    /// Fills in a name or address.
    #[must_use]
    pub fn with(mut self, name: &str, value: impl Into<String>) -> Self {
        let (placeholder, value) = (format!("{{{name}}}"), value.into());
        self.message = self.message.replace(&placeholder, &value);
        self.advice = self.advice.replace(&placeholder, &value);
        self.values.insert(name.to_owned(), value);
        self
    }

    /// Adds the error or reply.
    #[must_use]
    pub fn because(self, detail: impl Into<String>) -> Self {
        let detail = Some(detail.into());
        Self { detail, ..self }
    }

    /// Adds the time of the proof.
    #[must_use]
    pub fn at(self, time: u64) -> Self {
        let time = Some(time);
        Self { time, ..self }
    }
}

macro_rules! causes {
    ($($variant:ident = $code:literal, $step:ident, $state:ident, $message:literal, $advice:literal;)+) => {
        /// Why a step has its state.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Cause {
            $(#[doc = $message] $variant,)+
        }

        impl Cause {
            const fn entry(self) -> (&'static str, StepName, StepState, &'static str, &'static str) {
                match self {
                    $(Self::$variant => ($code, StepName::$step, StepState::$state, $message, $advice),)+
                }
            }
        }
    };
}

causes! {
    DnsCorrect = "dns_correct", Dns, Ok, "All required records are published.", "";
    NoPublicAddress = "no_public_address", Dns, Failed, "The cluster knows no public address of its own.",
        "Behind a router, set `listen.public` or `dns.address_lookup`. Without a public address, pair an edge: \
         `everpost edge --help`.";
    RecordsWrong = "records_wrong", Dns, Failed, "These records are missing or wrong: {records}.",
        "`everpost domain check` shows what to enter, and `everpost domain provider` publishes them for you.";
    DnsSilent = "dns_silent", Dns, Failed, "DNS does not answer for {records}.",
        "Check the domain's name servers and this node's resolver.";
    OfficeOffline = "office_offline", Dns, Failed, "Without the Internet, clients in the office cannot reach {name}.",
        "Give {name} the address {address} in the office's DNS. If no clients are in this LAN: `everpost setting set \
         dns.office off`.";
    OfficeOutside = "office_outside", Dns, Ok,
        "All required records are published, but clients in this LAN need the Internet to reach {name}.",
        "Give {name} the address {address} in the office's DNS.";
    SpfOmitsRelay = "spf_omits_relay", Dns, Failed, "The SPF record leaves out the relay {relay}.",
        "Publish this record instead: {record}";
    SpfRelayUnknown = "spf_relay_unknown", Dns, Failed, "The SPF record does not allow the relay {relay}.",
        "Enter what its provider asks for: `everpost setting set dns.smart_host_spf.{relay} include:NAME`.";

    ReverseCorrect = "reverse_correct", ReverseDns, Ok, "The name of {address} is {name}.", "";
    ReverseByRelay = "reverse_by_relay", ReverseDns, Ok, "It is not needed, because a relay sends the mail.", "";
    ReverseUnknown = "reverse_unknown", ReverseDns, Untested, "It needs the cluster's public address.", "";
    ReverseMissing = "reverse_missing", ReverseDns, Failed, "{address} has no PTR record, so its mail is refused.",
        "Ask the owner of the address for a PTR record to {name}. Or use a relay (`everpost route set`) or an edge.";
    ReverseWrong = "reverse_wrong", ReverseDns, Failed, "The PTR record of {address} names {found}, not {name}.",
        "Ask the owner of the address to change it. Or use a relay (`everpost route set`) or an edge.";
    ReverseUnconfirmed = "reverse_unconfirmed", ReverseDns, Failed,
        "The PTR record of {address} names {name}, which does not lead back to it.",
        "Publish an address record for {name}.";
    ReverseSilent = "reverse_silent", ReverseDns, Failed, "DNS does not answer for the name of {address}.",
        "Try again. If it lasts, tell the owner of the address.";

    Sent = "sent", Outbound, Ok, "The server of {address} accepted the test message.", "";
    NotSent = "not_sent", Outbound, Untested, "No test message has left by the present route.",
        "Send one to an outside address of yours: `everpost go-live DOMAIN --to ADDRESS`.";
    PortBlocked = "port_blocked", Outbound, Failed,
        "The server of {address} cannot be reached. Outbound port 25 is probably blocked.",
        "Ask the ISP to open it. Or use a relay (`everpost route set`) or an edge (`everpost edge --help`).";
    RelayFails = "relay_fails", Outbound, Failed, "The relay does not take the message.",
        "Check its name, port and login, and set it again: `everpost route set`.";
    AddressRefused = "address_refused", Outbound, Failed, "The server of {address} refuses this cluster's IP address.",
        "Correct what its reply names. Or use a relay (`everpost route set`) or an edge.";
    AddressListed = "address_listed", Outbound, Failed, "The sending address {address} is listed by {lists}.",
        "Ask for its removal on the list's web site. Or use a relay (`everpost route set`) or an edge.";
    Refused = "refused", Outbound, Failed, "The test message to {address} was refused.",
        "Check the address, correct what the reply names, and send it again.";
    Deferred = "deferred", Outbound, Failed, "The test message to {address} was deferred.",
        "Send it again in a few minutes.";
    QueueStuck = "queue_stuck", Outbound, Failed, "Outbound mail is stuck in the queue.",
        "`everpost queue list` shows why, and `everpost queue retry --all` tries it again.";

    CertificateValid = "certificate_valid", Certificate, Ok, "The certificate for {name} is valid until {date}.", "";
    CertificateUnseen = "certificate_unseen", Certificate, Untested, "This node serves no clients.",
        "Run the check on a node that does.";
    CertificateOrdered = "certificate_ordered", Certificate, Waiting, "The certificate for {name} is ordered.", "";
    OrderFailed = "order_failed", Certificate, Failed, "The certificate for {name} could not be ordered.",
        "Fix the cause, then run `everpost cert renew {name}`.";
    SelfSigned = "self_signed", Certificate, Failed, "The certificate is self-signed, so clients show a warning.",
        "Order one: `everpost cert enable`.";
    CertificateExpired = "certificate_expired", Certificate, Failed, "The certificate expired on {date}.",
        "Replace it, or order one: `everpost cert enable`.";
    CertificateOtherName = "certificate_other_name", Certificate, Failed, "The certificate is not for {name}.",
        "Replace it, or order one: `everpost cert enable`.";
    CertificateUntrusted = "certificate_untrusted", Certificate, Failed,
        "Clients do not trust the certificate for {name}.",
        "Add its intermediate certificates to its file, or order one from a public authority: `everpost cert enable`.";

    Received = "received", Inbound, Ok, "A message from {address} has reached its mailbox.", "";
    NotReceived = "not_received", Inbound, Untested, "No message from outside has arrived in the last 24 hours.",
        "Write to {address} from an outside mailbox.";
    AwaitingAnswer = "awaiting_answer", Inbound, Waiting, "The test message is not answered yet.",
        "Answer it in the mailbox of {address}.";
    NothingArrives = "nothing_arrives", Inbound, Failed, "No message has arrived since the test message was sent.",
        "If you have answered it, check that the router and firewall pass port 25 in. Otherwise pair an edge.";
    InboundClosed = "inbound_closed", Inbound, Failed, "Port 25 cannot be reached from the Internet.",
        "Check that the router and firewall pass port 25 in. Otherwise pair an edge: `everpost edge --help`.";
    InboundRefused = "inbound_refused", Inbound, Failed, "A message from {address} arrived, and was refused.",
        "`everpost trace --from {address}` shows why.";

    BackedUp = "backed_up", Backup, Ok, "A complete backup is in {target}.", "";
    BackupPending = "backup_pending", Backup, Waiting, "The first backup to {target} is not complete yet.",
        "`everpost job start backup` starts it now.";
    NoBackup = "no_backup", Backup, Failed, "There is no backup.", "Set `backup.target`.";
    BackupFailed = "backup_failed", Backup, Failed, "The backup to {target} cannot be relied on.",
        "Fix the cause, then run `everpost job start backup`.";
    BackupOnSameDisk = "backup_on_same_disk", Backup, Failed, "{target} is on the disk that holds the mail.",
        "Set `backup.target` to another disk, a network share or a bucket.";
    BackupVolatile = "backup_volatile", Backup, Failed, "{target} is lost with a restart or with its container.",
        "Set `backup.target` to a disk, a network share or a bucket.";
    BackupUnseen = "backup_unseen", Backup, Untested, "The node that has {target} does not tell which disk that is.",
        "Check that the node runs, and try again.";

    AlertAccepted = "alert_accepted", Alerts, Ok, "Every destination accepted a test alert.", "";
    AlertsInside = "alerts_inside", Alerts, Ok, "A test alert arrived, but only in this cluster's own mailboxes.",
        "Add an outside address to `alerts.to`, which you can read while the cluster is down.";
    AlertsUntested = "alerts_untested", Alerts, Untested, "No test alert was sent to the present destinations.",
        "Run `everpost alert test`.";
    AlertsOff = "alerts_off", Alerts, Failed, "Nobody is told of problems.", "Set `alerts.to` or `alerts.webhook`.";
    AlertsFailing = "alerts_failing", Alerts, Failed, "An alert did not reach its destination.",
        "Correct the destination, and run `everpost alert test`.";
}

impl Cause {
    /// The step with this cause. [`Step::with`] fills in its placeholders.
    #[must_use]
    pub fn step(self) -> Step {
        let (code, name, state, message, advice) = self.entry();
        Step {
            name,
            state,
            cause: code.to_owned(),
            values: BTreeMap::new(),
            message: message.to_owned(),
            advice: advice.to_owned(),
            detail: None,
            time: None,
        }
    }
}

/// The cluster's public addresses, for [`crate::DomainDns::public_addresses`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PublicAddresses {
    /// Where mail comes in.
    pub inbound: Vec<SocketAddr>,
    /// Those from which mail leaves when no relay sends it.
    pub outbound: Vec<SendingAddress>,
    /// Set if clients in the office depend on those.
    pub office_gap: Option<OfficeGap>,
}

/// A name of the cluster for which the office's resolvers have no LAN address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OfficeGap {
    /// The name.
    pub name: String,
    /// An address that it could have.
    pub address: IpAddr,
    /// Whether the cluster is set up to outlast the failure of a line.
    pub has_failover: bool,
}

/// An address from which mail leaves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SendingAddress {
    /// The address.
    pub address: IpAddr,
    /// The name that its PTR record has, if that is one of the cluster's, or else should have.
    pub name: String,
    /// What DNS says.
    pub reverse: Reverse,
    /// Whether it belongs to a metered line.
    pub is_metered: bool,
}

/// The state of an address's reverse DNS (RFC 8601 3, "iprev").
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reverse {
    /// Name and address lead to each other.
    Confirmed,
    /// The PTR record is right, but the name does not have the address.
    Unconfirmed,
    /// There is no PTR record.
    Missing,
    /// The PTR record has this other name.
    Other(String),
    /// DNS did not answer, for this reason.
    Unknown(String),
}
