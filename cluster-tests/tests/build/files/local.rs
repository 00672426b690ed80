//! Files from the client and from other stages.

use anyhow::{Result, ensure};

use super::{IMAGE, Project};

#[test]
fn copy_and_add_with_their_flags() -> Result<()> {
    let project = Project::new()?;
    project.shell(
        "mkdir -p src/deep; echo a > src/a; ln src/a src/b; echo c > src/deep/c.md; ln -s /src/a link; chown -R 44 src
        tar -czf packed --owner 3 --group 4 -C src deep; echo plain | gzip > no.tar.gz",
    )?;
    project.write_dockerfile(&format!(
        "RUN mkdir /out && echo o > /out/o && ln /out/o /out/p && chown 7:8 /out/o && chmod 4750 /out/o && touch /out/gone
        RUN rm /out/gone
        FROM {IMAGE}
        RUN echo me:x:5:6::/: >> /etc/passwd && echo us:x:9: >> /etc/group && ln -s tmp /t
        COPY --from=0 /out /t/from
        COPY --chown=me link /t/own/
        COPY --chown=me:us --chmod=u+x,o= src/a /t/mode
        COPY --chown=5 --exclude=deep src /t/src
        COPY --parents src/./*/*.md /t/parents/
        ADD packed no.tar.gz /t/add/
        COPY --link --chown=1:2 src/a /linked
        USER me
        WORKDIR /t/work
        COPY --chmod=700 <<END .
        text
        END"
    ))?.shell("build .")?;
    project.ensure_image_prints(
        "cd /tmp; stat -c '%n %a %u:%g' /linked $(find . | sort); cat own/link work/END; stat -c %h from/p src/b",
        "/linked 644 1:2
        . 1777 0:0
        ./add 755 0:0
        ./add/deep 755 3:4
        ./add/deep/c.md 644 3:4
        ./add/no.tar.gz 644 0:0
        ./from 755 0:0
        ./from/o 4750 7:8
        ./from/p 4750 7:8
        ./mode 740 5:9
        ./own 755 5:6
        ./own/link 644 5:6
        ./parents 755 0:0
        ./parents/deep 755 0:0
        ./parents/deep/c.md 644 0:0
        ./src 755 5:5
        ./src/a 644 5:5
        ./src/b 644 5:5
        ./work 755 5:6
        ./work/END 700 0:0
        a\ntext\n2\n2",
    )?;
    project.shell("echo beside > ../beside; ln -s ../beside out")?;
    for (step, expected) in [
        ("COPY ../beside /", "\"/beside\": not found"),
        ("COPY out /", "\"/out\": not found"),
        ("COPY --chown=nobody src /", "unable to find user nobody"),
        (
            "WORKDIR /etc/passwd/x",
            "mkdir /etc/passwd: not a directory",
        ),
    ] {
        project
            .write_dockerfile(step)?
            .ensure_prints("! build .", expected)?;
    }
    Ok(())
}

#[test]
fn capabilities_go_from_an_archive_through_a_stage_to_the_output() -> Result<()> {
    let project = Project::new()?;
    // Revision 2, effective, with CAP_NET_RAW.
    let capability = [&[1, 0, 0, 2, 0, 0x20][..], &[0; 14]].concat();
    let mut tar = tar::Builder::new(Vec::new());
    tar.append_pax_extensions([("SCHILY.xattr.security.capability", &capability[..])])?;
    tar.append_path_with_name(
        project
            .write_dockerfile("ADD a.tar /\nFROM scratch\nCOPY --from=0 --chown=1 /ping /")?
            .directory()
            .join("Dockerfile"),
        "ping",
    )?;
    std::fs::write(project.directory().join("a.tar"), tar.into_inner()?)?;
    project.shell("build -o type=tar,dest=out.tar .")?;
    let record = [b"security.capability=", &capability[..]].concat();
    let output = std::fs::read(project.directory().join("out.tar"))?;
    ensure!(output.windows(record.len()).any(|bytes| bytes == record));
    Ok(())
}

#[test]
fn the_cache_depends_on_contents_not_on_the_transport() -> Result<()> {
    let project = Project::new()?;
    project.shell(r"printf '#!/bin/sh\r\n' > start.sh; echo one > a; echo s > secret; printf 'secret\nDockerfile\n.dockerignore\n' > .dockerignore")?;
    project
        .write_dockerfile("COPY . /app\nRUN cat /proc/sys/kernel/random/uuid > /once")?
        .shell("build .")?;
    project.ensure_image_prints("ls -A /app", "a\nstart.sh")?;
    let first = project.layers()?;
    project.host().kill_daemon()?;
    project.host().start()?;
    for script in [
        "touch a; echo t > secret; build .",
        "DOCKER_BUILDKIT=0 docker build -t app .",
        "tar -cz --exclude secret . | build -",
        "tar -c --exclude secret . | busybox bzip2 | DOCKER_BUILDKIT=0 docker build -t app -",
    ] {
        project.ensure_prints(script, "the #! line of \"start.sh\"")?;
        ensure!(project.layers()? == first, "{script} missed the cache");
    }
    project.shell("echo two > a; rm start.sh; : > .dockerignore; build .")?;
    project.ensure_image_prints("cd /app; echo *; cat a", "Dockerfile a secret\ntwo")
}

/// Files from one checkout, or from npm packages, share their modification time.
#[test]
fn a_change_with_the_same_size_and_mtime_is_detected() -> Result<()> {
    let project = Project::new()?;
    project.write_dockerfile("COPY a /a\nRUN stat -c %y /a > /time")?;
    for word in ["one", "two"] {
        project.shell(&format!(
            "echo {word} > a; touch -d @1000000000.25 a; build ."
        ))?;
        project.ensure_image_prints("cat /a; grep -o 40.25 /time", &format!("{word}\n40.25"))?;
    }
    Ok(())
}

#[test]
fn a_symlinked_ignore_file_is_applied_or_reported() -> Result<()> {
    let project = Project::new()?;
    project.write_dockerfile("COPY . /app")?.shell(
        "mkdir app; mv Dockerfile app; echo s > app/secret; echo secret > common; ln -s ../common app/.dockerignore; build app",
    )?;
    project.ensure_image_prints("ls /app", "Dockerfile")?;
    project.ensure_prints(
        "rm common; build app",
        ".dockerignore is a symlink to a file that is not in the context",
    )?;
    Ok(())
}
