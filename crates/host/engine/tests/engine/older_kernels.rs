//! Newer kernels have better interfaces for some steps. These tests cover the fallbacks for Linux 5.14 and later by
//! pretending that the kernel is old.

use std::process::Command;

#[test]
fn volumes_and_secrets_do_not_need_a_new_kernel() {
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["volumes::", "secrets::"])
        .env("STARLING_OLD_KERNEL", "1")
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && text.contains("many_layers ... ok"),
        "{text}{}",
        String::from_utf8_lossy(&output.stderr)
    );
}
