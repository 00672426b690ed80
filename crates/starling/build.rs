//! Chooses linker options that shorten the start of the process. `cli` uses this for the client too.
//!
//! The binary is position-independent, so before `main` it writes its load address into every pointer of its constant
//! data, which copies each of those pages. That is most of the time of a short command.

use std::path::PathBuf;
use std::process::Command;

const OPTIONS: [&str; 2] = [
    // Merges identical functions and constants, such as the vtables that each crate has a copy of. Only LLD can.
    "-Wl,--icf=all,--ignore-data-address-equality",
    // Stores the relocations as bitmaps. With glibc before 2.36 this links, but the program crashes.
    "-Wl,-z,pack-relative-relocs",
];

fn main() {
    // Without such a line, cargo would run this after each change in the package.
    println!("cargo::rerun-if-changed=Cargo.toml");
    // A debug build and the demo's should link quickly, and a cross build cannot run the trial program.
    let is_optimized = variable("PROFILE") == "release" && variable("OPT_LEVEL") != "0";
    if is_optimized && variable("HOST") == variable("TARGET") {
        for option in OPTIONS.into_iter().filter(|option| works(option)) {
            println!("cargo::rustc-link-arg-bins={option}");
        }
    }
}

fn variable(name: &str) -> String {
    std::env::var(name).expect("cargo sets it")
}

/// Whether a program that is linked like ours, but with this option, runs.
fn works(option: &str) -> bool {
    let program = PathBuf::from(variable("OUT_DIR")).join("trial");
    let source = program.with_extension("rs");
    std::fs::write(&source, "fn main() { println!(); }").expect("OUT_DIR is writable");
    let flags = variable("CARGO_ENCODED_RUSTFLAGS");
    let linker = std::env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}"));
    let mut rustc = Command::new(variable("RUSTC"));
    rustc
        .args(flags.split('\x1f').filter(|flag| !flag.is_empty()))
        .args(linker)
        .arg(format!("-Clink-arg={option}"))
        .arg("-o")
        .args([&program, &source]);
    // A crash may leave a core file in the working directory.
    succeeds(&mut rustc) && succeeds(Command::new(&program).current_dir(variable("OUT_DIR")))
}

fn succeeds(command: &mut Command) -> bool {
    command.output().is_ok_and(|done| done.status.success())
}
