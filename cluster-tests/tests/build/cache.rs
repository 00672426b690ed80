//! Whole builds: the stage graph, the cache and its budget, base images, outputs, and cache import and export.
//! Needs root, docker-registry, skopeo and Docker's command line.

mod keeping;
mod travel;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, Host, IMAGE};

/// Shell functions for the scripts. `build` writes its progress to `log`; `ran` checks which steps printed `ran-NAME`.
const SHELL_FUNCTIONS: &str = r#"
mkdir -p work/c; cd work; export DOCKER_CONFIG=$PWD/client
trap '[ $? = 0 ] || cat log >&2' EXIT
starling() { timeout 120 "$STARLING" "$@"; }
file() { printf '%s\n' "$@" >c/Dockerfile; }
build() { starling build --progress plain --network none --iidfile id "$@" c >log 2>&1; }
same() { [ "$1" = "$2" ] || { echo "'$1' is not '$2'" >&2; return 1; }; }
ran() { same "$(sed -n 's/^#[0-9]* [0-9.]* ran-//p' log | sort | xargs)" "$*"; }
not() { if "$@"; then return 1; fi; }
logged() { grep -qF -- "$1" log; }
retry() { for _ in $(seq 600); do "$@" 2>/dev/null && return; sleep 0.1; done; "$@"; }
inside() { starling run --rm --network none "$@"; }
layers() { same "$(ls ../data/images/layers | wc -l)" "$1"; }
meet() { echo "RUN --mount=type=cache,target=/m echo ran-$1; touch /m/$1 /$1; until [ -e /m/$2 ]; do sleep 0.05; done"; }
set -x
"#;

fn one_host(daemon_args: &[&str]) -> Result<Cluster> {
    Cluster::builder()
        .without_swarm()
        .daemon_args(daemon_args)
        .start()
}

fn sh(host: &Host, script: &str) -> Result<()> {
    let (dir, starling) = (host.dir().display(), host.binary()?.display());
    let full_script = format!(
        "cd '{dir}'; STARLING='{starling}' I={IMAGE} R={}{SHELL_FUNCTIONS}{script}",
        travel::REGISTRY
    );
    let output = host.exec(&["sh", "-ec", &full_script])?;
    let trace = String::from_utf8_lossy(&output.stderr);
    let lines: Vec<_> = trace.lines().collect();
    ensure!(
        output.status.success(),
        "{}",
        lines[lines.len().saturating_sub(80)..].join("\n")
    );
    Ok(())
}

#[test]
fn only_changed_steps_rerun_even_after_a_kill() -> Result<()> {
    let cluster = one_host(&[])?;
    let host = cluster.host("m1");
    sh(
        host,
        r#"
        file "FROM $I AS unused" 'RUN false' \
            "FROM $I AS make" 'COPY source /' 'RUN echo ran-make; head -1 source >program' \
            "FROM $I" 'ARG V' 'RUN echo ran-arg' 'COPY --from=make program /' 'RUN echo ran-last' 'CMD ["cat", "program"]'
        echo one >c/source
        build -t a -t b:2; ran arg last make; cp id first
        same "$(inside a) $(inside b:2)" 'one one'
        touch c/source c/other; build -t a; ran; cmp id first"#,
    )?;
    host.kill_daemon()?;
    host.start()?;
    sh(
        host,
        r#"
        starling rmi a b:2; build; ran; cmp id first
        echo comment >>c/source; build; ran make; cmp id first
        echo two >c/source; build -t a; ran last make; same "$(inside a)" two
        build --build-arg V=1; ran arg last
        build --no-cache-filter make; ran make
        build --no-cache; ran arg last make; cp id first
        build; ran; cmp id first

        file "FROM $I" 'RUN echo ran-1' 'RUN echo ran-after'; build; ran 1 after
        file "FROM $I" 'RUN echo ran-2' 'RUN echo ran-after'; build; ran 2 after

        file "FROM $I" 'ARG V' 'RUN echo $V >v' 'COPY --link source /'; build
        build --build-arg V=new -t a; grep -A1 'COPY --link' log | grep CACHED
        same "$(inside a cat v source | xargs)" 'new two'

        tar cf c/t.tar -C c source
        file "FROM $I" 'ARG V' 'RUN mkdir -p /usr/opt /d/own; ln -s usr/opt /l; chown $V /d/own; chmod 1777 /d; touch /f' \
            'COPY --link --chown=200 source /d/own/new/' 'COPY --link source /l/' 'ADD --link t.tar /d' 'COPY --link source /f/'
        for owner in 5 6; do
            build --build-arg V=$owner -t a; logged '--link replaces /f'
            same "$(inside a stat -c %a:%u /d /d/own /d/own/new /l | xargs)" "1777:0 755:$owner 755:200 777:0"
            same "$(inside a cat /d/own/new/source /usr/opt/source /d/source /f/source | xargs)" 'two two two two'
        done

        file "FROM $I" 'RUN echo ran-ci'
        build --cache-from type=gha --cache-from type=s3,bucket=b --cache-to type=gha,mode=max,token=hidden \
            --cache-to type=registry,ref=127.0.0.1:1/cache,ignore-error=true
        ran ci; logged 'cannot import a cache'; same $(grep -c 'no cache is written' log) 2; grep -v ^+ log | not grep hidden
        not build --cache-to type=registry,ref=127.0.0.1:1/cache

        build --build-arg SOURCE_DATE_EPOCH=86400 -t a; same "$(starling image inspect -f '{{.Created}}' a)" 1970-01-02T00:00:00Z"#,
    )
}

#[test]
fn stages_run_concurrently_and_builds_share_a_step() -> Result<()> {
    let cluster = one_host(&[])?;
    sh(
        cluster.host("m1"),
        r#"
        file "FROM $I AS a" "$(meet a b)" "FROM $I" "$(meet b a)" 'COPY --from=a a /'
        build; ran a b

        file "FROM $I AS go" "$(meet go go)" "FROM $I" 'RUN touch below' "$(meet once go)"
        for n in 1 2; do starling build --progress plain --network none --iidfile id$n c >log$n 2>&1 & done
        retry grep ran-once log1; retry grep ran-once log2
        starling builder prune -af
        build --target go; wait
        cat log1 log2 >log; ran once; cmp id1 id2; inside $(cat id1) ls below once

        file "FROM $I AS a" "$(meet slow never)" "FROM $I" "$(meet fails slow); exit 7" 'COPY --from=a slow /'
        not build; logged 'exit code: 7'; logged Dockerfile:4; logged CANCELED
        retry not pgrep -f '^/bin/sh -c echo ran-slow'"#,
    )
}

#[test]
fn a_second_stage_waits_until_the_kernel_reports_enough_memory() -> Result<()> {
    let cluster = one_host(&[])?;
    sh(
        cluster.host("m1"),
        r#"
        sed 's/^MemAvailable:.*/MemAvailable: 100000 kB/' /proc/meminfo >short; mount --bind short /proc/meminfo
        file "FROM $I AS a" "$(meet a b)" "FROM $I" "$(meet b a)" 'COPY --from=a a /'
        build & retry logged 'waiting for other steps to release CPUs and memory'
        only_one() { ran a || ran b; }; retry only_one
        umount -l /proc/meminfo; wait $!; ran a b"#,
    )
}

#[test]
fn results_go_to_directories_and_archives() -> Result<()> {
    let cluster = one_host(&[])?;
    sh(
        cluster.host("m1"),
        r#"
        file "FROM $I AS make" 'RUN mkdir -p o/d; echo hi >o/d/f; chmod 751 o/d/f; ln -s /nowhere o/l' \
            'FROM scratch' 'COPY --from=make o /' 'LABEL k=v'
        to() { starling build --progress plain --network none "$@" c >log 2>&1; }
        to -o type=cacheonly
        to -o out -o type=tar,dest=out.tar; mkdir untarred; tar -xf out.tar -C untarred
        for d in out untarred; do same "$(cat $d/d/f) $(stat -c %a $d/d/f) $(readlink $d/l)" 'hi 751 /nowhere'; done
        to -o type=oci,dest=oci.tar; skopeo --insecure-policy copy oci-archive:oci.tar dir:checked
        build -t saved:1 -o type=docker,dest=docker.tar
        same "$(starling images -aq | wc -l)" 1
        starling builder prune -af; starling load -i docker.tar
        same "$(starling inspect -f '{{.Id}} {{.Config.Labels.k}}' saved:1)" "$(cat id) v"

        file 'FROM scratch' 'LABEL no=layers'; build -t bare -o type=image -o nothing; same "$(ls -A nothing)" ''
        file 'FROM bare' 'COPY Dockerfile /'; build -t bare; same "$(starling history -q bare | wc -l)" 2

        to -o type=image,compression=estargz,annotation.a=b; logged 'ignored: annotations, compression=estargz'
        not to -o type=image,push-by-digest=true; logged 'push-by-digest=true is not supported'
        not to --platform linux/amd64,linux/arm64; logged 'several platforms'"#,
    )
}
