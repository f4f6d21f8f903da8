//! Compresses the message catalogues, which the crate embeds.

use std::fs::{self, File};
use std::path::PathBuf;
use std::{env, io};

use flate2::Compression;
use flate2::read::GzEncoder;

fn main() -> io::Result<()> {
    let out = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default());
    println!("cargo::rerun-if-changed=locales");
    for entry in fs::read_dir("locales")? {
        let entry = entry?;
        let mut target = File::create(out.join(entry.file_name()).with_added_extension("gz"))?;
        io::copy(
            &mut GzEncoder::new(File::open(entry.path())?, Compression::best()),
            &mut target,
        )?;
    }
    Ok(())
}
