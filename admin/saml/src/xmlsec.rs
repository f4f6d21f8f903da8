//! Runs `xmlsec1`, version 1.2 or 1.3, as a child process with limits on its time and memory.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::{Arc, Weak};
use std::time::Duration;

use directory::ClientNetwork;
use parking_lot::Mutex;
use rustix::fs::{MemfdFlags, SealFlags, fcntl_add_seals, memfd_create};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use sso::{Error, invalid};
use tokio::io::AsyncReadExt as _;
use tokio::process::Command;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::xml::{self, ASSERTION, PROTOCOL};

/// A queue for each client network with a response in progress. Anybody can post responses, so a network must not take
/// all of [`CHILDREN`], or stand ahead of the others with many requests.
#[derive(Default)]
pub(crate) struct Queues(Mutex<BTreeMap<ClientNetwork, Weak<Semaphore>>>);

impl Queues {
    /// Waits until the network's earlier responses are checked.
    pub(crate) async fn wait(&self, network: ClientNetwork) -> Result<OwnedSemaphorePermit, Error> {
        let turn = timeout(TIME_MAX, self.queue(network).acquire_owned()).await;
        turn.ok().and_then(Result::ok).ok_or_else(|| unusable(BUSY))
    }

    fn queue(&self, network: ClientNetwork) -> Arc<Semaphore> {
        let mut queues = self.0.lock();
        queues.retain(|_, queue| queue.strong_count() > 0);
        let queue = queues.get(&network).and_then(Weak::upgrade);
        let queue = queue.unwrap_or_else(|| Arc::new(Semaphore::new(1)));
        queues.insert(network, Arc::downgrade(&queue));
        queue
    }
}

/// The program in the node's `PATH`.
pub(crate) fn find() -> Result<PathBuf, Error> {
    let folders = std::env::var_os("PATH").unwrap_or_else(|| "/usr/local/bin:/usr/bin".into());
    let mut paths = std::env::split_paths(&folders).map(|folder| folder.join("xmlsec1"));
    let missing = || Error::Unavailable("SAML needs the program xmlsec1: install it on this node".to_owned());
    paths
        .find(|path| path.is_absolute() && path.is_file())
        .ok_or_else(missing)
}

/// Fails unless the program runs and finds its cryptographic library.
pub(crate) async fn check() -> Result<(), Error> {
    let output = run("--check-transforms rsa-sha256", b"", "").await?;
    output
        .map(drop)
        .ok_or_else(|| unusable("it lacks RSA with SHA-256; install its OpenSSL back end"))
}

/// Verifies the signature at `xpath`. Returns the bytes that it covers, or `None` if no certificate fits.
pub(crate) async fn verify(document: &str, xpath: &str, certificates: &[String]) -> Result<Option<Vec<u8>>, Error> {
    // Later releases of 1.3 print the signed bytes only with an option that 1.2 refuses.
    let help = run("--help-verify", b"", "")
        .await?
        .ok_or_else(|| unusable("it does not start"))?;
    let verbose = if help.contains("--verbose") { "--verbose" } else { "" };
    let arguments = format!(
        "--verify {verbose} --store-references --enabled-reference-uris same-doc --enabled-key-data key-name \
         --id-attr:ID {PROTOCOL}:Response --id-attr:ID {ASSERTION}:Assertion --node-xpath {xpath} \
         --pubkey-cert-der:key {FILES}"
    );
    for certificate in certificates {
        let der = xml::decode_base64(certificate).unwrap_or_default();
        if let Some(report) = run(&arguments, &der, document).await? {
            let signed = signed_bytes(&report).ok_or_else(|| unusable("it does not report what is signed"))?;
            return Ok(Some(signed));
        }
    }
    Ok(None)
}

/// Decrypts an `EncryptedData` element with a private key in PKCS #8.
pub(crate) async fn decrypt(document: &str, key: &[u8]) -> Result<String, Error> {
    let text = run(&format!("--decrypt --privkey-der:key {FILES}"), key, document).await?;
    text.ok_or_else(undecryptable)
}

/// The one error for every step of a decryption, so that it tells nothing about the plaintext.
pub(crate) fn undecryptable() -> Error {
    invalid("cannot decrypt the assertion: give the provider this cluster's current metadata")
}

/// The input of the only digest. A document that imitates a delimiter has none.
fn signed_bytes(report: &str) -> Option<Vec<u8>> {
    let text = match Vec::from_iter(report.split("\n== PreDigest data - ")).as_slice() {
        &[_, signed, end] if end.starts_with("end buffer\n") => signed.strip_prefix("start buffer:\n")?,
        _ => return None,
    };
    if text.starts_with('<') {
        return Some(text.into());
    }
    // Later releases of 1.3 print lines of hexadecimal digits.
    core_types::hex::decode(&text.replace('\n', ""))
}

/// The program's output, or `None` if it reports a failure.
async fn run(arguments: &str, key: &[u8], document: &str) -> Result<Option<String>, Error> {
    let program = find()?;
    let turn = timeout(TIME_MAX, CHILDREN.acquire()).await;
    let _turn = turn.map_err(|_| unusable(BUSY))?;
    let ended = timeout(TIME_MAX, Box::pin(exchange(program, arguments, key, document))).await;
    ended
        .map_err(|_| unusable("it takes too long"))?
        .map_err(|error| unusable(&error.to_string()))
}

async fn exchange(program: PathBuf, arguments: &str, key: &[u8], document: &str) -> io::Result<Option<String>> {
    // The key takes the place of standard error, so that it reaches neither a disk nor another child process.
    let mut child = Command::new(program)
        .args(arguments.split_whitespace())
        .env_clear()
        .current_dir("/")
        .stdin(sealed_file(document.as_bytes())?)
        .stderr(sealed_file(key)?)
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
        let limit = Rlimit {
            current: Some(MEMORY_BYTES_MAX),
            maximum: Some(MEMORY_BYTES_MAX),
        };
        // This fails if the child has ended, or has inherited a lower limit.
        let _ = prlimit(Some(pid), Resource::Data, limit);
    }
    let mut output = Vec::new();
    if let Some(stdout) = child.stdout.take() {
        stdout.take(xml::BYTES_MAX as u64).read_to_end(&mut output).await?;
    }
    let is_success = output.len() < xml::BYTES_MAX && child.wait().await?.success();
    Ok(is_success.then(|| String::from_utf8_lossy(&output).into_owned()))
}

/// A read-only file in memory.
fn sealed_file(bytes: &[u8]) -> io::Result<File> {
    let mut file = File::from(memfd_create(
        "xmlsec1",
        MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING,
    )?);
    file.write_all(bytes)?;
    fcntl_add_seals(&file, SealFlags::WRITE | SealFlags::GROW)?;
    Ok(file)
}

fn unusable(reason: &str) -> Error {
    Error::Unavailable(format!("cannot use xmlsec1: {reason}"))
}

/// Names the key on the command line, in a way that all versions accept.
pub(crate) const KEY_INFO: &str =
    r#"<KeyInfo xmlns="http://www.w3.org/2000/09/xmldsig#"><KeyName>key</KeyName></KeyInfo>"#;
const BUSY: &str = "too many logins are waiting; try again";
/// The key and the document.
const FILES: &str = "/proc/self/fd/2 /proc/self/fd/0";
/// Children that run at once. Anybody can cause one.
static CHILDREN: Semaphore = Semaphore::const_new(2);
/// How long a child may run, and how long a login waits for its turn.
const TIME_MAX: Duration = Duration::from_secs(10);
/// The heap of a child.
const MEMORY_BYTES_MAX: u64 = 64 << 20;

#[cfg(test)]
mod tests {
    use super::signed_bytes;

    #[test]
    fn only_one_digest_input_is_read() {
        let report = |text| format!("x\n== PreDigest data - start buffer:\n{text}\n== PreDigest data - end buffer\n");
        let plain = report("<a>\n</a>".to_owned());
        assert_eq!(signed_bytes(&plain), Some("<a>\n</a>".into()));
        assert_eq!(signed_bytes(&report("3c61\n2f3e\n".to_owned())), Some("<a/>".into()));
        assert_eq!(signed_bytes(&plain.repeat(2)), None);
        assert_eq!(signed_bytes(&report(plain)), None);
        assert_eq!(signed_bytes("OK\n"), None);
    }
}
