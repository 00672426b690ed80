//! Hosts with an `/etc` of their own, registries on them, and clients that run inside.

use std::fs;
use std::net::TcpStream;

use super::{Background, Cluster, Host, eventually};
use anyhow::{Result, ensure};
use serde_json::{Value, json};
use test_support::DEADLINE;

/// Address of the registry on a host; `$R` in scripts.
pub const REGISTRY: &str = "127.0.0.1:5000";

/// `m1`, on which Docker Hub's names mean the host itself.
pub fn one_host() -> Result<Cluster> {
    let cluster = Cluster::builder().without_swarm().without_image().start()?;
    sh(
        cluster.host("m1"),
        "mkdir /run/etc /run/work
         mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work /etc
         rm -f /etc/hosts /etc/resolv.conf
         echo nameserver 127.0.0.1 >/etc/resolv.conf
         echo 127.0.0.1 localhost docker.io registry-1.docker.io index.docker.io >/etc/hosts",
    )?;
    Ok(cluster)
}

/// Runs a script in the host's directory, with `docker` and `starling`; gives what it has printed.
pub fn sh(host: &Host, script: &str) -> Result<String> {
    let (dir, starling) = (host.dir().display(), host.binary()?.display());
    let whole = format!(
        "cd '{dir}'; export DOCKER_CONFIG=$PWD/client R={REGISTRY}; starling() {{ '{starling}' \"$@\"; }}\n{script}"
    );
    let output = host.exec(&["sh", "-ec", &whole])?;
    let [out, err] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    ensure!(output.status.success(), "{script}:\n{out}{err}");
    Ok(out.trim().to_owned())
}

/// The script succeeds and prints these words among others.
pub fn says(host: &Host, script: &str, words: &str) -> Result<()> {
    let said = sh(host, script)?;
    ensure!(said.contains(words), "{script}: no {words:?} in:\n{said}");
    Ok(())
}

/// The command fails and prints these words.
pub fn refuses(host: &Host, command: &str, words: &str) -> Result<()> {
    says(host, &format!("! {command} 2>&1"), words)
}

/// A script that imports an image of so many random bytes.
pub fn import(bytes: usize, flags: &str, name: &str) -> String {
    format!("head -c {bytes} /dev/urandom >file; tar -c file | starling import {flags} - {name}")
}

/// `settings` are those beyond its address and storage.
pub fn registry(host: &Host, address: &str, mut settings: Value) -> Result<Background> {
    let name = format!("registry-{}", address.replace(':', "-"));
    settings["version"] = json!("0.1");
    settings["log"] = json!({"level": "warn"});
    settings["storage"] = json!({"filesystem": {"rootdirectory": host.dir().join(&name)}});
    settings["http"]["addr"] = json!(address);
    let file = host.dir().join(format!("{name}.json"));
    fs::write(&file, settings.to_string())?;
    serve(
        host,
        &name,
        address,
        &["docker-registry", "serve", &file.display().to_string()],
    )
}

/// Runs a server and waits until it listens.
pub fn serve(host: &Host, name: &str, address: &str, command: &[&str]) -> Result<Background> {
    let server = host.run(name, command)?;
    eventually("the server listens", DEADLINE, || {
        ensure!(server.runs(), "it ended:\n{}", server.output());
        host.in_network(|| Ok(TcpStream::connect(address)?))
    })?;
    Ok(server)
}

/// Waits for these words in the server's output.
pub fn logged(server: &Background, words: &str) -> Result<()> {
    eventually("the server's log", DEADLINE, || {
        ensure!(
            server.output().contains(words),
            "no {words:?} in:\n{}",
            server.output()
        );
        Ok(())
    })
}

/// Waits until these directories of the image store are empty.
pub fn emptied(host: &Host, directories: &str) -> Result<()> {
    eventually("nothing is left", DEADLINE, || {
        let left = sh(
            host,
            &format!("cd data/images; find {directories} -mindepth 1"),
        )?;
        ensure!(left.is_empty(), "{left}");
        Ok(())
    })
}
