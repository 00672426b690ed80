//! A deploy right after a restore.

use super::*;
use crate::volume_claims::volume;

#[test]
fn a_deploy_during_the_wait_of_a_restore_ends_the_freeze() -> Result<()> {
    let story = Story::begin("a deploy after a restore");
    let files = Files::new()?;
    let cluster = Cluster::builder().workers(2).start()?;
    let [m1, w1, w2] = ["m1", "w1", "w2"].map(|name| cluster.host(name));
    let stack = format!(
        "services: {{db: {{image: '{IMAGE}', init: true, command: [sleep, '1000000'], volumes: ['data:/data']}}}}\nvolumes: {{data: {{name: data}}}}"
    );
    fs::write(files.path("stack.yml"), stack)?;
    let deploy = || m1.cli_words(DEPLOY, &[&files.path("stack.yml")]);
    story.step("the volume moves after the swarm's backup", || {
        m1.cli_words("node update --availability pause w1", &[])?;
        m1.cli_words("node update --availability pause w2", &[])?;
        deploy()?;
        settled(&m1.api(), "books_db", 1, DEADLINE)?;
        m1.cli_words("node activate w1", &[])?;
        files.back_up(m1, "swarm.age", "")?;
        // On a busy machine a node may count as down, which fails the move.
        eventually("the move", DEADLINE, || {
            m1.cli_words("volume move data w1", &[])
        })?;
        ensure!(volume(w1).exists());
        settled(&m1.api(), "books_db", 1, DEADLINE)
    })?;
    story.step("the deploy waits for the freeze, and ends it", || {
        w2.crash()?;
        m1.cli_words("swarm leave --force", &[])?;
        let (file, address) = (files.open("swarm.age"), m1.address());
        m1.cli_words(
            &format!("swarm restore {file} -d --advertise-addr {address}"),
            &[],
        )?;
        let status = || m1.api().get("/swarm/restore");
        let file = files.path("stack.yml");
        let (binary, socket) = (m1.binary()?.display(), m1.docker_host());
        let line = format!("{binary} -H {socket} {DEPLOY} {file}");
        let deploying = m1.run("deploy", &Vec::from_iter(line.split(' ')))?;
        eventually("only the lost node is awaited", DEADLINE, || {
            has(&deploying.output(), "Waiting until the restored swarm")?;
            let status = status()?;
            ensure!(status["Awaited"] == json!(["w2"]), "{status}");
            has(&m1.cli_words("volume ls", &[])?, "on w1")
        })?;
        m1.cli_words("node rm --force w2", &[])?;
        eventually("the deploy ends", DEADLINE, || {
            ensure!(!deploying.runs(), "{}", deploying.output());
            Ok(())
        })?;
        // Its spec is unchanged, so only the freeze can be the reason.
        has(&deploying.output(), "Updating service books_db")?;
        let status = status()?;
        ensure!(
            status["Awaited"] == json!([]) && status["Frozen"] == json!([]),
            "{status}"
        );
        Ok(())
    })?;
    cluster.take_down()
}
