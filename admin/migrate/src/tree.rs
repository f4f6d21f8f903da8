//! Reads the files below a directory without ever leaving it.
//!
//! An import usually runs as root on files that a user controls. So no symbolic link below the root is followed, and
//! only regular files and directories are read.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{Dir, Mode, OFlags};
use rustix::io::Errno;

pub(crate) struct Tree {
    path: PathBuf,
    root: File,
}

impl Tree {
    /// Opens a directory. Its own path may have symbolic links.
    pub(crate) fn open(path: &Path) -> Result<Self, String> {
        let root = rustix::fs::open(
            path,
            OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC,
            Mode::empty(),
        );
        Ok(Self {
            path: path.to_owned(),
            root: root
                .map_err(|error| format!("cannot open {}: {error}", path.display()))?
                .into(),
        })
    }

    /// The full path, for messages.
    pub(crate) fn show(&self, path: &Path) -> String {
        self.path.join(path).display().to_string()
    }

    /// Opens a regular file or a directory.
    pub(crate) fn file(&self, path: &Path) -> io::Result<File> {
        // Without NONBLOCK, opening a FIFO would wait for a writer.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
        let mut file = self.root.try_clone()?;
        for component in path.components() {
            let Component::Normal(name) = component else {
                return Err(io::Error::other("it is outside the source"));
            };
            file = match rustix::fs::openat(&file, name, flags, Mode::empty()) {
                Ok(next) => next.into(),
                Err(Errno::LOOP) => return Err(io::Error::other("it is a symbolic link, which is not followed")),
                Err(error) => return Err(error.into()),
            };
        }
        let kind = file.metadata()?.file_type();
        match kind.is_file() || kind.is_dir() {
            true => Ok(file),
            false => Err(io::Error::other("it is not a regular file")),
        }
    }

    pub(crate) fn is_directory(&self, path: &Path) -> io::Result<bool> {
        Ok(self.file(path)?.metadata()?.is_dir())
    }

    /// The sorted names in a directory. There are none if it is missing.
    pub(crate) fn names(&self, path: &Path) -> Result<Vec<OsString>, String> {
        let read = || -> io::Result<Vec<OsString>> {
            let mut names = Vec::new();
            for entry in Dir::read_from(self.file(path)?)? {
                names.push(OsStr::from_bytes(entry?.file_name().to_bytes()).to_owned());
            }
            names.retain(|name| name != "." && name != "..");
            names.sort();
            Ok(names)
        };
        self.or_empty(path, read())
    }

    /// The text of a server's own file, such as a list of UIDs. It is empty if the file is missing.
    pub(crate) fn text(&self, path: &Path) -> Result<String, String> {
        let read = || -> io::Result<String> {
            let bytes = read_up_to(self.file(path)?, TEXT_BYTES_MAX)?;
            let bytes = bytes.ok_or_else(|| io::Error::other("it is too large"))?;
            Ok(String::from_utf8_lossy(&bytes)
                .trim_start_matches('\u{feff}')
                .to_owned())
        };
        self.or_empty(path, read())
    }

    fn or_empty<T: Default>(&self, path: &Path, result: io::Result<T>) -> Result<T, String> {
        match result {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
            result => result.map_err(|error| format!("cannot read {}: {error}", self.show(path))),
        }
    }
}

/// The bytes of a file, or `None` if it has more than `limit`.
pub(crate) fn read_up_to(file: File, limit: u64) -> io::Result<Option<Vec<u8>>> {
    let size = file.metadata()?.len();
    if size > limit {
        return Ok(None);
    }
    let mut bytes = Vec::with_capacity(size as usize);
    file.take(limit + 1).read_to_end(&mut bytes)?;
    Ok((bytes.len() as u64 <= limit).then_some(bytes))
}

/// The size of a list of UIDs for about two million messages.
const TEXT_BYTES_MAX: u64 = 256 * 1024 * 1024;
