//! A supervisor-only binary for this crate's tests. The real supervisor is `starling supervisor`.

#![forbid(unsafe_code)]

fn main() {
    sandbox::supervisor_main(std::env::args_os().skip(2))
}
