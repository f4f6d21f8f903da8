//! Compresses and lists the files in `assets`, so that the crate embeds them all.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::{env, io};

use flate2::Compression;
use flate2::read::GzEncoder;

fn main() -> io::Result<()> {
    let out = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default());
    println!("cargo::rerun-if-changed=assets");
    let mut entries = String::new();
    for (number, path) in files(Path::new("assets"))?.iter().enumerate() {
        let name = path.strip_prefix("assets").unwrap_or(path);
        let mut target = File::create(out.join(format!("{number}.gz")))?;
        io::copy(&mut GzEncoder::new(File::open(path)?, Compression::best()), &mut target)?;
        entries += &format!("({name:?}, include_bytes!(\"{number}.gz\")),\n");
    }
    fs::write(out.join("assets.rs"), format!("&[{entries}]"))
}

/// In a fixed order, without hidden files.
fn files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        match entry.path() {
            _ if entry.file_name().as_encoded_bytes().starts_with(b".") => {}
            path if path.is_dir() => found.extend(files(&path)?),
            path => found.push(path),
        }
    }
    found.sort();
    Ok(found)
}
