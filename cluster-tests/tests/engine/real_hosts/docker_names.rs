//! The package's script that provides the names of Docker's units and directories. It runs in a scratch root.

use super::service::PACKAGE;
use super::{ensure_output, on_a_host, shell};
use anyhow::{Result, ensure};
use cluster_tests::hosts::Host;

/// Lists all that is in the scratch root.
const LISTING: &str = "find root/ /var/lib/ -printf '%p %l\\n' | sort";

/// Runs a script in which `names` is the package's script, `$U` the directory of units, and `$D` Docker's data root.
fn in_root(host: &Host, script: &str) -> Result<String> {
    let names = "export DPKG_ROOT=$PWD/root; U=root/usr/lib/systemd/system; D=/var/lib/docker
        names() { for verb; do root/usr/lib/starling/docker-names $verb; done; }";
    shell(host, &format!("{names}\n{script}"))
}

#[test]
fn dockers_units_and_directories_are_provided_only_without_docker() -> Result<()> {
    on_a_host(|host| {
        let install = format!(
            "mount -t tmpfs tmpfs /var/lib
            mkdir -p $U root/usr/bin root/usr/lib/starling root/run root/var root/etc/systemd/system
            cp {PACKAGE}/*.service {PACKAGE}/*.socket $U; cp {PACKAGE}/docker-names root/usr/lib/starling
            ln -s $S root/usr/bin/starling; ln -s $PWD/starling.sock root/run; ln -s /var/lib root/var
            $RUN --name app -v data:/data $IMAGE sh -c 'echo kept | tee /data/file'"
        );
        in_root(host, &install)?;
        let bare = in_root(host, LISTING)?;
        let shipper = "$RUN --rm -v /var/lib/docker/containers:/c:ro $IMAGE sh -c 'cat /c/*/*-json.log || true'";
        ensure_output(host, shipper, "is not in this daemon's data root")?;

        // That bind has left an empty directory.
        in_root(host, "names units directories units directories yield")?;
        let shipped = shell(host, shipper)?;
        ensure!(
            shipped.contains("kept") && !shipped.contains("WARNING"),
            "{shipped}"
        );
        let agent = "$RUN --rm --mount type=bind,src=/var/lib/docker/volumes,dst=/v $IMAGE cat /v/data/_data/file";
        assert_eq!(shell(host, agent)?, "kept");
        let aliases = in_root(host, "readlink $U/docker.service $U/docker.socket")?;
        assert_eq!(aliases, "starling.service\nstarling-docker.socket");
        assert_eq!(in_root(host, &format!("names remove; {LISTING}"))?, bare);

        // Docker is installed later, and its unit runs the drop-in's command.
        let later = "names units directories; grep -q 'docker-names yield' $U/docker.service.d/*.conf
            touch root/usr/bin/dockerd; rm $U/docker.service; echo own >$U/docker.service
            names yield; test ! -e $D; cat $U/docker.service; rm root/usr/bin/dockerd $U/docker.service";
        assert_eq!(in_root(host, later)?, "own");
        assert_eq!(in_root(host, LISTING)?, bare);

        for (verb, of_docker) in [
            ("units directories", "touch root/usr/bin/dockerd"),
            (
                "directories",
                "mkdir -p $D/volumes $D/containers; touch $D/volumes/metadata.db",
            ),
            ("directories", "mkdir /var/lib/moved; ln -s moved $D"),
            ("directories", "mkdir $D; ln -s /elsewhere $D/volumes"),
            ("units", "ln -s /dev/null $E/docker.service"),
            (
                "units",
                "mkdir $E/docker.service.d; touch $E/docker.service.d/override.conf",
            ),
        ] {
            let before = in_root(
                host,
                &format!("E=root/etc/systemd/system; {of_docker}; {LISTING}"),
            )?;
            for verb in [verb, "remove"] {
                let after = in_root(host, &format!("names {verb}; {LISTING}"))?;
                assert_eq!(after, before, "{verb} after {of_docker}");
            }
            in_root(
                host,
                "rm -rf $D /var/lib/moved root/usr/bin/dockerd root/etc/systemd/system/*",
            )?;
        }
        ensure_output(
            host,
            "$RUN --rm -v data:/data $IMAGE cat /data/file",
            "kept",
        )
    })
}
