//! libFuzzer with the target that `FUZZ_TARGET` names. Without that variable it lists the targets.
#![no_main]
#![allow(clippy::print_stdout, reason = "a program")]

use std::sync::LazyLock;

static TARGET: LazyLock<fuzz::Target> = LazyLock::new(|| {
    let wanted = std::env::var("FUZZ_TARGET").ok();
    if let Some((_, target)) = fuzz::TARGETS.iter().find(|(name, _)| Some(*name) == wanted.as_deref()) {
        return *target;
    }
    fuzz::TARGETS.iter().for_each(|(name, _)| println!("{name}"));
    std::process::exit(i32::from(wanted.is_some()))
});

libfuzzer_sys::fuzz_target!(init: LazyLock::force(&TARGET), |data: &[u8]| TARGET(data));
