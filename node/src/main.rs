//! The binary. Its code is in the library, so that it is compiled once.

fn main() -> std::process::ExitCode {
    node::cli::main()
}
