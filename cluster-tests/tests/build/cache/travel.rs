//! Base images and caches shared between two hosts, through a registry that requires a password.

use std::net::TcpStream;

use anyhow::Result;
use cluster_tests::hosts::{Background, Cluster, eventually};
use serde_json::json;

use super::sh;
use test_support::DEADLINE;

/// The registry runs on `m1`.
pub(crate) const REGISTRY: &str = "10.211.0.11:5000";
const LOGIN: &str = "echo pulls-only-with-this-7431 | starling login -u puller --password-stdin $R";
const HTPASSWD: &str = "puller:$2y$05$abcdefghijklmnopqrstuuKsX0Lt/1qeJcDSmL5k78CZ09Frbfl5C";

/// Starts two hosts that are logged in to the registry. `m1` has built and pushed `$R/base`.
fn two_hosts() -> Result<(Cluster, Background)> {
    let cluster = Cluster::builder().workers(1).without_swarm();
    let cluster = cluster
        .daemon_args(&["--insecure-registry", REGISTRY])
        .start()?;
    let host = cluster.host("m1");
    let (config, users) = (
        host.dir().join("registry.json"),
        host.dir().join("htpasswd"),
    );
    let settings = json!({
        "version": "0.1",
        "storage": {"filesystem": {"rootdirectory": host.dir().join("registry")}},
        "http": {"addr": REGISTRY},
        "auth": {"htpasswd": {"realm": "test", "path": users}},
    });
    std::fs::write(&users, HTPASSWD)?;
    std::fs::write(&config, settings.to_string())?;
    let registry = host.run(
        "registry",
        &["docker-registry", "serve", &config.to_string_lossy()],
    )?;
    eventually("the registry listens", DEADLINE, || {
        host.in_network(|| Ok(TcpStream::connect(REGISTRY)?))
    })?;
    cluster.hosts().try_for_each(|host| sh(host, LOGIN))?;
    sh(host, r#"file "FROM $I" 'ENV V=1'; build -t $R/base --push"#)?;
    Ok((cluster, registry))
}

#[test]
fn a_local_base_image_needs_no_registry() -> Result<()> {
    let (cluster, registry) = two_hosts()?;
    let (first, second) = (cluster.host("m1"), cluster.host("w1"));
    sh(
        second,
        r#"
        file "FROM $R/none"; not build; logged "failed to resolve source metadata for $R/none"; logged Dockerfile:1
        file "FROM $R/base" 'RUN echo ran-$V'
        starling build --check c; not starling inspect $R/base
        build; ran 1"#,
    )?;
    sh(
        first,
        r#"
        file "FROM $I" 'ENV V=2'; build -t $R/base --push
        file 'FROM scratch' 'COPY Dockerfile /'; build --platform linux/s390x --output type=registry,name=$R/foreign"#,
    )?;
    sh(
        second,
        r#"
        build; ran; build --pull; ran 2
        echo "FROM $R/foreign" >c/Foreign; build -f c/Foreign --platform linux/s390x; not starling inspect $R/foreign:latest"#,
    )?;
    registry.stop()?;
    sh(
        second,
        r#"
        build -f c/Foreign --platform linux/s390x -t f; same "$(starling image inspect -f '{{.Architecture}}' f)" s390x
        build; ran
        build --pull; ran; logged 'its registry does not respond'
        starling rmi $R/base; not build; logged 'the image is not on this host'"#,
    )
}

#[test]
fn caches_are_shared_between_hosts() -> Result<()> {
    let (cluster, _registry) = two_hosts()?;
    let (first, second) = (cluster.host("m1"), cluster.host("w1"));
    for host in [first, second] {
        sh(
            host,
            r#"
            file "FROM $R/base" 'RUN echo ran-fetch | tee library' 'COPY source /' 'RUN echo ran-make; cat library source >program' \
                "FROM $R/base" 'RUN echo ran-user | tee user' 'COPY --from=0 program /'
            echo one >c/source"#,
        )?;
    }
    sh(
        first,
        r#"
        build --cache-from $R/cache:max --cache-to type=registry,ref=$R/cache:max,mode=max; ran fetch make user; logged 'cannot import a cache'
        build --cache-to type=registry,ref=$R/cache:min --cache-to type=local,dest=../../w1/work/max,mode=max; cp id ../../w1/work/plain
        build --build-arg BUILDKIT_INLINE_CACHE=1 -t $R/app --push; cp id ../../w1/work/inline"#,
    )?;
    sh(
        second,
        r#"
        clean_build() { starling image prune -f; starling builder prune -af; layers 1; echo $1 >c/source; shift; build "$@"; }
        clean_build one --cache-from $R/app --cache-to type=inline; ran; cmp id inline
        clean_build one --cache-from $R/cache:max; ran; cmp id plain; layers 3
        build; ran
        clean_build two --cache-from $R/cache:min; ran fetch make
        clean_build two --cache-from $R/cache:max; ran make; same "$(inside $(cat id) cat program | xargs)" 'ran-fetch two'

        clean_build one --cache-from type=local,src=max --cache-to type=local,dest=max,mode=max; ran; cmp id plain
        clean_build two --cache-from type=local,src=max; ran make
        sed -i s/ran-user/ran-evil/ max/starling-cache.tar
        clean_build one --cache-from type=local,src=max; logged 'the cache is damaged'; same "$(inside $(cat id) cat user)" ran-user

        starling builder prune -af; starling pull $R/app
        DOCKER_BUILDKIT=0 docker build --network none --cache-from $R/app --iidfile id c >log; cmp id plain"#,
    )
}
