//! Compiles `proto/*.proto` without a `protoc` on the machine.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let files = ["control.proto", "bridge.proto", "session.proto"];
    tonic_prost_build::configure()
        .bytes(".")
        .btree_map(".")
        // Secrets and file contents must never be printed, so `src/proto.rs` implements `Debug` for these.
        .skip_debug([
            ".buildkit.BytesMessage",
            ".buildkit.CredentialsResponse",
            ".buildkit.Packet",
        ])
        .compile_fds(protox::compile(files, ["proto"])?)?;
    Ok(())
}
