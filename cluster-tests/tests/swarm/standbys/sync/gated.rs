//! The writer of `commits.py` behind a gate, which tells the test of its commits through the network.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::Path;

use anyhow::Result;

use super::{Database, LABEL, Swarm};

const PORT: u16 = 7000;

/// Sends a writer the acknowledged commits, and adds its lines to the files that a writer without a gate has.
fn keep_ledger(mut writer: &TcpStream, files: &Path) -> Result<()> {
    writer.write_all(&fs::read(files.join("acknowledged"))?)?;
    writer.shutdown(Shutdown::Write)?;
    let (mut input, mut line) = (BufReader::new(writer), String::new());
    while input.read_line(&mut line)? > 0 && line.ends_with('\n') {
        let name = if line.starts_with("lost") {
            "lost"
        } else {
            "acknowledged"
        };
        let mut file = File::options().append(true).open(files.join(name))?;
        file.write_all(std::mem::take(&mut line).as_bytes())?;
    }
    Ok(())
}

impl Database {
    pub(super) fn start_behind_gate(kind: &str) -> Result<Database> {
        let swarm = Swarm::without_image(1, 2, 0)?;
        let program = match kind {
            "mariadb" => "/usr/sbin/mariadbd",
            "redis" => "/usr/bin/redis-server",
            _ => "/usr/bin/setpriv",
        };
        swarm.load_postgres(&format!("python {program}"))?;
        let (files, outside) = (swarm.shared(""), swarm.cluster.outside_address());
        for name in ["acknowledged", "lost"] {
            fs::write(files.join(name), "")?;
        }
        let listener =
            (swarm.cluster).in_outside_network(|| Ok(TcpListener::bind((outside, PORT))?))?;
        // These threads end with the process.
        std::thread::spawn(move || {
            for writer in listener.incoming().flatten() {
                let files = files.clone();
                std::thread::spawn(move || keep_ledger(&writer, &files));
            }
        });
        swarm.cli("node update --availability pause m1")?;
        swarm.cli(&format!(
            "service create -d --no-resolve-image --name db --label com.docker.stack.namespace=db --label starling.stack.host=shared \
             --label {LABEL} --mount src=data,dst=/data --restart-delay 200ms --update-monitor 200ms \
             -e KIND={kind} -e HOST={{{{.Node.Hostname}}}} -e LEDGER={outside}:{PORT} shop /usr/bin/python3 /commits.py"
        ))?;
        let database = Database(swarm);
        database.commits_on(database.0.primary("data")?)?;
        Ok(database)
    }
}
