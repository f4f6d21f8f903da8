//! Adds, lists, tests and removes scanners. A test runs on every node, since each may have its own daemon.

use std::sync::Arc;
use std::time::Duration;

use admin_types::scanners::{NewScanner, NodeTested, Scanner, ScannerTested, TestResult};
use core_types::{BoxFuture, NodeId};
use directory::{Directory, LookupError, RecordError};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use state::records::{DirectoryChange, Expected, RecordKey, Scope};
use transport::{Class, Handler, Protocol, Refused, RequestError, Rpc, Service, ServiceId};

use crate::Scanners;
use crate::definition::{Definition, KIND, SCANNERS_MAX};
use crate::health::TEST_TIMEOUT;
use crate::wire::printable;

const CALL_TIMEOUT: Duration = TEST_TIMEOUT.saturating_add(Duration::from_secs(3));

/// Why a command about scanners failed.
#[derive(Debug, thiserror::Error)]
pub enum ManageError {
    /// The definition is not valid.
    #[error("{0}")]
    Invalid(String),
    /// The name is taken.
    #[error("scanner {0} exists: use --replace to change it, or --name to add another")]
    Exists(String),
    /// The cluster has the most scanners that it can have.
    #[error("a cluster has at most {SCANNERS_MAX} scanners: remove one first")]
    TooMany,
    /// The name is unknown.
    #[error("there is no scanner {0}: see `everpost scanner list`")]
    NoSuchScanner(String),
    /// The directory cannot be written.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The directory cannot be read.
    #[error(transparent)]
    Lookup(#[from] LookupError),
}

/// The administrator's access to the scanners.
#[derive(Clone)]
pub struct Manager {
    tester: Arc<Tester>,
    rpc: Arc<dyn Rpc>,
}

impl Manager {
    /// The id under which [`Self::service`] is registered.
    pub const SERVICE: ServiceId = ServiceId(26);

    /// A node that receives no mail needs no scanner, and is left out of tests.
    #[must_use]
    pub fn new(scanners: Scanners, rpc: Arc<dyn Rpc>, receives_mail: bool) -> Self {
        let tester = Arc::new(Tester {
            scanners,
            receives_mail,
        });
        Self { tester, rpc }
    }

    /// This node's scanners.
    #[must_use]
    pub fn scanners(&self) -> Scanners {
        self.tester.scanners.clone()
    }

    /// Runs the tests that other nodes ask for.
    #[must_use]
    pub fn service(&self) -> Arc<dyn Service> {
        Arc::<Tester>::clone(&self.tester)
    }

    /// The scanners in the order in which they run. Without a quorum, those of the local replica.
    pub fn list(&self) -> BoxFuture<'_, Result<Vec<Scanner>, ManageError>> {
        Box::pin(async move {
            let _ = self.directory().confirm().await;
            self.read().await
        })
    }

    /// Tests a scanner, and stores it if it passes or the request forces it.
    pub fn add(&self, new: NewScanner) -> BoxFuture<'_, Result<ScannerTested, ManageError>> {
        Box::pin(async move {
            let scanner = Definition::new(new.scanner).map_err(ManageError::Invalid)?.scanner;
            self.directory().confirm().await?;
            let existing = self.read().await?;
            match existing.iter().any(|it| it.name == scanner.name) {
                true if !new.replace => return Err(ManageError::Exists(scanner.name)),
                false if existing.len() >= SCANNERS_MAX => return Err(ManageError::TooMany),
                _ => {}
            }
            let mut tested = self.test_everywhere(scanner).await?;
            tested.in_use = new.force || tested.has_passed();
            if tested.in_use {
                let expected = if new.replace { Expected::Any } else { Expected::Absent };
                let value = encode(&tested.scanner)?.into_bytes();
                self.write(&tested.scanner.name, expected, Some(value)).await?;
            }
            Ok(tested)
        })
    }

    /// Tests a stored scanner.
    pub fn test<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<ScannerTested, ManageError>> {
        Box::pin(async move {
            let mut scanners = self.list().await?.into_iter();
            let found = scanners.find(|scanner| scanner.name.eq_ignore_ascii_case(name));
            let scanner = found.ok_or_else(|| ManageError::NoSuchScanner(printable(name)))?;
            self.test_everywhere(scanner).await
        })
    }

    /// Removes a scanner.
    pub fn remove<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), ManageError>> {
        Box::pin(async move {
            let name = printable(name).to_ascii_lowercase();
            self.directory().confirm().await?;
            let record = self
                .directory()
                .record(&Scope::Cluster, &RecordKey::new(KIND, &name))
                .await?;
            match record {
                Some(_) => self.write(&name, Expected::Any, None).await,
                None => Err(ManageError::NoSuchScanner(name)),
            }
        })
    }

    async fn read(&self) -> Result<Vec<Scanner>, ManageError> {
        self.tester.scanners.refresh().await?;
        let entries = self.tester.scanners.entries();
        Ok(entries.iter().map(|entry| entry.definition.scanner.clone()).collect())
    }

    async fn write(&self, name: &str, expected: Expected, value: Option<Vec<u8>>) -> Result<(), ManageError> {
        let change = DirectoryChange {
            scope: Scope::Cluster,
            key: RecordKey::new(KIND, name),
            expected,
            value,
        };
        self.directory().change_records(vec![change]).await?;
        Ok(self.tester.scanners.refresh().await?)
    }

    async fn test_everywhere(&self, scanner: Scanner) -> Result<ScannerTested, ManageError> {
        let request = encode(&scanner)?;
        let members = self.directory().query(|reader| reader.nodes()).await?;
        let tests = members
            .into_iter()
            .map(|row| self.test_on(row.node, row.name, &request));
        let nodes = join_all(Vec::from_iter(tests)).await.into_iter().flatten().collect();
        Ok(ScannerTested {
            scanner,
            in_use: true,
            nodes,
        })
    }

    async fn test_on(&self, id: NodeId, node: String, request: &str) -> Option<NodeTested> {
        let response = match id == self.rpc.node() {
            true => Ok(self.tester.test(request).await),
            false => TestProtocol::call(self.rpc.as_ref(), id, Class::Store, &request.to_owned(), CALL_TIMEOUT).await,
        };
        let (result, detail) = match response {
            Ok(Response::NoMail) => return None,
            Ok(Response::Passed(detail)) => (TestResult::Ok, detail),
            Ok(Response::Failed(detail)) => (TestResult::Failed, detail),
            Err(RequestError::Starting(_) | RequestError::Unknown(_)) => {
                let detail = "the node is starting, or its version does not use scanners";
                (TestResult::Untested, detail.to_owned())
            }
            Err(error) => (TestResult::Untested, format!("the node does not answer ({error})")),
        };
        Some(NodeTested { node, result, detail })
    }

    fn directory(&self) -> &Directory {
        self.tester.scanners.0.store.directory()
    }
}

fn encode(scanner: &Scanner) -> Result<String, ManageError> {
    serde_json::to_string(scanner).map_err(|error| ManageError::Invalid(error.to_string()))
}

struct TestProtocol;

impl Protocol for TestProtocol {
    /// A [`Scanner`] in JSON, so that it can gain fields.
    type Request = String;
    type Response = Response;
    const SERVICE: ServiceId = Manager::SERVICE;
    const VERSION: u8 = 1;
}

#[derive(Serialize, Deserialize)]
enum Response {
    NoMail,
    Passed(String),
    Failed(String),
}

struct Tester {
    scanners: Scanners,
    receives_mail: bool,
}

impl Tester {
    async fn test(&self, request: &str) -> Response {
        if !self.receives_mail {
            return Response::NoMail;
        }
        let scanner = serde_json::from_str(request).map_err(|error| error.to_string());
        let definition = match scanner.and_then(Definition::new) {
            Ok(definition) => definition,
            Err(error) => return Response::Failed(format!("this node's version cannot use the definition: {error}")),
        };
        let result = self.scanners.test(&definition).await;
        // A passed test clears the health check at once.
        let entries = self.scanners.entries();
        let stored = entries.iter().find(|it| it.definition.scanner == definition.scanner);
        if let (Some(entry), Ok(_)) = (stored, &result) {
            entry.status.lock().scanned(None);
        }
        result.map_or_else(Response::Failed, Response::Passed)
    }
}

impl Handler<TestProtocol> for Tester {
    async fn handle(&self, _: NodeId, request: String) -> Result<Response, Refused> {
        Ok(self.test(&request).await)
    }
}

transport::impl_service!(Tester, TestProtocol);
