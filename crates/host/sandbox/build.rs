//! Compiles the container init, a separate executable that is embedded in the supervisor. It calls rustc directly,
//! because the init must be static and small regardless of this crate's build flags.

use std::path::{Path, PathBuf};
use std::process::Command;

const SOURCE: &str = "init/main.rs";

fn main() {
    println!("cargo::rerun-if-changed={SOURCE}");
    println!("cargo::rerun-if-env-changed=RUSTC_LINKER");
    let variable = |name: &str| std::env::var(name).expect("cargo sets it");
    let output = PathBuf::from(variable("OUT_DIR")).join("docker-init");
    let mut said = String::new();
    for linker in linkers() {
        let mut rustc = Command::new(variable("RUSTC"));
        rustc
            .args(["--crate-name", "docker_init", "--crate-type", "bin"])
            .args(["--edition", "2024", "--target", &variable("TARGET")])
            .args([
                "-C",
                "panic=abort",
                "-C",
                "opt-level=s",
                "-C",
                "strip=symbols",
            ])
            .args([
                "-C",
                "relocation-model=static",
                "-C",
                "target-feature=+crt-static",
            ])
            .args(linker)
            .arg("-o")
            .args([&output, Path::new(SOURCE)]);
        let done = rustc.output().expect("rustc runs");
        if done.status.success() {
            return;
        }
        said += &format!("{rustc:?}\n{}\n", String::from_utf8_lossy(&done.stderr));
    }
    panic!("the container's init cannot be built:\n{said}");
}

/// The linker options to try: the bundled rust-lld, which needs no C compiler, then the target's linker for toolchains
/// without it.
fn linkers() -> [Vec<String>; 2] {
    let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let own =
        "-C linker=rust-lld -C linker-flavor=ld.lld -C link-self-contained=no -C link-arg=-static";
    let mut other = words("-C link-arg=-nostartfiles -C link-arg=-nostdlib -C link-arg=-static");
    if let Ok(linker) = std::env::var("RUSTC_LINKER") {
        other.extend(["-C".to_owned(), format!("linker={linker}")]);
    }
    [words(own), other]
}
