//! Greets in JSON, and says as whom.

use std::os::unix::fs::MetadataExt;

fn main() -> std::io::Result<()> {
    let user = std::fs::metadata("/proc/self")?.uid();
    println!("hello {} as {user}", serde_json::json!({"a": [1.5]}));
    Ok(())
}
