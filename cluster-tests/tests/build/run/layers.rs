//! A step's layer is its directory, moved into the store. Its tar must have the same contents.

use anyhow::{Result, ensure};
use cluster_tests::hosts::Cluster;

use super::Project;

const LISTING: &str = "cd /w; find . ! -type d | sort | xargs stat -c '%N %F %a %u:%g %h %s %Y'
                       find . -type d | sort | xargs stat -c '%n %a %u:%g'";

#[test]
fn all_changes_survive_save_and_load() -> Result<()> {
    let cluster = Cluster::builder().workers(1).without_swarm().start()?;
    let source = Project::new(cluster.host("m1"), "app")?;
    let target = Project::new(cluster.host("w1"), "app")?;
    std::fs::write(source.directory.join("marked.tar"), with_attribute()?)?;
    source.build(
        "",
        "WORKDIR /w
         ADD marked.tar .
         VOLUME /volume
         RUN mkdir -p again/sub old/sub gone to-file; touch again/a again/sub/a old/sub/a gone/a file to-dir linked
         RUN rm -r again gone file to-file to-dir; mkdir -p again/sub to-dir /volume; touch again/b to-file; mv old new; \\
           ln linked link; ln -s new symbolic; mkfifo fifo; chown 7:8 again/b; chmod 4750 again/b; \\
           ln -s /w/socket /dev/log; syslogd -O /dev/null; until test -S socket; do sleep 0.01; done; \\
           echo more >> marked; echo kept > /volume/file",
    )?;
    assert_eq!(
        source.run("find * | sort | xargs; cat /volume/file; stat -c %h link")?,
        "again again/b again/sub fifo link linked marked new new/sub new/sub/a symbolic to-dir to-file\nkept\n2"
    );
    let archive = cluster.dir().join("app.tar").display().to_string();
    source.host.cli(&["save", "-o", &archive, "app"])?;
    target.host.cli(&["load", "-i", &archive])?;
    assert_eq!(source.run(LISTING)?, target.run(LISTING)?);
    let size = |of: &Project| {
        of.host
            .cli_words("image inspect --format {{.Size}} app", &[])
    };
    assert_eq!(size(&source)?, size(&target)?);
    let marks = target
        .shell("tar c --xattrs ../data/images/layers/*/diff/w/marked | grep -ac user.mark=yes")?;
    ensure!(marks == "2", "{marks} layers have the attribute");
    Ok(())
}

fn with_attribute() -> Result<Vec<u8>> {
    let mut tar = tar::Builder::new(Vec::new());
    tar.append_pax_extensions([("SCHILY.xattr.user.mark", &b"yes"[..])])?;
    let mut header = tar::Header::new_ustar();
    header.set_mode(0o644);
    header.set_size(0);
    tar.append_data(&mut header, "marked", std::io::empty())?;
    Ok(tar.into_inner()?)
}
