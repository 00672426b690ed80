# Mutation testing for scripts/slow mutants: sourced, not run.

MUTANTS_VERSION=27.1.0
MUTATED_CRATES="store access orchestrator scheduler leader model"
# Of `model`, only the rules of claims, copies, moves, standbys and leases are mutated.
MUTATED_IN_MODEL=crates/shared/model/src/volume
# These test the rules of the crates below them too. The simulator would take too long.
DEPENDENTS="store orchestrator scheduler leader problems"
# Two thirds of the time of the tests of `leader`, which most mutants do not need.
SLOW_TESTS="tests::large:: tests::limits:: many_names_take_turns over_weeks a_plan_predicts"
LEAST_CAUGHT_PERCENT=90
# Tests that take this many times as long as the slowest without a mutant are in an endless loop. Shared machines vary twofold.
CPU_LIMIT_FACTOR=3

# time_tests CRATE  Runs its tests, and adds their seconds of CPU time to the file `seconds`.
time_tests() {
    set -- cargo test --quiet --locked --profile mutants --lib --package "$1"
    "$@" --no-run
    (
        run "$@"
        times >"$work/times"
    )
    awk -F '[ms ]+' 'NR == 2 { print int(60 * ($1 + $3) + $2 + $4) + 1 }' "$work/times" >>"$work/seconds"
}

# mutants_of CRATE ARGUMENT...  Runs cargo-mutants on the files of CRATE that are mutated.
mutants_of() {
    if [ "$1" = model ]; then
        shift
        set -- model --file "$MUTATED_IN_MODEL/**" "$@"
    fi
    cargo mutants --package "$@"
}

# try_mutant TESTERS SKIPPED ARGUMENT...  Sets `outcome` for the mutant `shard` of `crate`.
try_mutant() {
    testers=$(echo "$1" | tr ' ' ,) skips=$(for name in $2; do echo "--skip $name"; done)
    shift 2
    rm -rf "$work/mutants.out"
    # The status is not 0 for a survivor either.
    # shellcheck disable=SC2086 # words on purpose
    mutants_of "$crate" "$@" --test-package "$testers" --sharding round-robin --shard "$shard" \
        --in-place --baseline skip --timeout 86400 --output "$work" \
        -- -- -Zunstable-options --fail-fast $skips </dev/null >"$work/log" 2>&1 || true
    outcome=$(find "$work/mutants.out" -maxdepth 1 -name '*.txt' -size +0 -exec basename {} .txt \; || true)
}

# test_mutants COUNT SEED [BASE]  Tests random mutants until COUNT have compiled. Each gets the quick tests of its own
# crate, and a survivor then all tests of the crates that use it.
# It changes the directory and the environment, so call it in a subshell.
test_mutants() {
    count=$1 seed=$2 base=$3
    work=$(cargo_target_dir)/mutants
    PATH=$work/tools/bin:$PATH
    need git prlimit
    [ -d "$MUTATED_IN_MODEL" ] || die "there is no $MUTATED_IN_MODEL: correct MUTATED_IN_MODEL in scripts/lib/mutants.sh"
    if [ "$(cargo mutants --version 2>/dev/null)" != "cargo-mutants $MUTANTS_VERSION" ]; then
        run cargo install --locked --root "$work/tools" --version "$MUTANTS_VERSION" cargo-mutants
    fi

    # Mutants are written into a copy, so that an interrupted run leaves none in the checkout. Its files get new times,
    # or cargo would take the last mutant of an earlier run for up to date.
    rm -rf "$work/tree"
    mkdir -p "$work/tree"
    git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -xm -C "$work/tree"
    set --
    if [ -n "$base" ]; then
        git diff "$base" -- '*.rs' >"$work/diff"
        set -- --in-diff "$work/diff"
    fi
    cd "$work/tree" || exit

    # Random tests run a few fixed cases and do not shrink them.
    unset STARLING_SEED
    export CARGO_TARGET_DIR="$work/target" RUST_BACKTRACE=0 STARLING_SEEDS=30
    export PROPTEST_CASES=32 PROPTEST_RNG_SEED=1 PROPTEST_MAX_SHRINK_ITERS=0 PROPTEST_DISABLE_FAILURE_PERSISTENCE=1
    runner=CARGO_TARGET_$(rustc -vV | sed -n 's/^host: //p' | tr a-z- A-Z_)_RUNNER
    limits="--as=4000000000 --core=0 env RUSTC_BOOTSTRAP=1"
    export "$runner=prlimit $limits"
    : >"$work/all"
    : >"$work/seconds"
    # Tests that fail anyway would seem to catch everything.
    for crate in $(echo "$MUTATED_CRATES $DEPENDENTS" | tr ' ' '\n' | sort -u); do
        time_tests "$crate"
    done
    # An endless loop ends at a limit of CPU time or memory, which the machine's load does not affect. The variable lets
    # the test program accept --fail-fast.
    cpu_limit=$(($(sort -n "$work/seconds" | tail -n 1) * CPU_LIMIT_FACTOR))
    echo "a test program may take $cpu_limit s of CPU"
    export "$runner=prlimit --cpu=$cpu_limit $limits"
    for crate in $MUTATED_CRATES; do
        # Each mutant is a shard of its own, because --re would also select all deletions of fields.
        mutants_of "$crate" --list "$@" >"$work/list"
        awk -v crate="$crate" -v all="$(wc -l <"$work/list")" '{ print crate, (NR - 1) "/" all, $0 }' "$work/list" >>"$work/all"
    done

    total=$(wc -l <"$work/all")
    echo "seed $seed, $total mutants to choose from"
    awk -v seed="$seed" 'BEGIN { srand(seed % 2147483647) } { printf "%.9f %s\n", rand(), $0 }' "$work/all" |
        sort -n | cut -d ' ' -f 2- >"$work/order"
    tried=0 viable=0 caught=0
    : >"$work/missed"
    while [ "$viable" -lt "$count" ] && [ "$tried" -lt "$total" ]; do
        # Sorted by crate, because a mutant of one crate has those above it rebuilt.
        tail -n "+$((tried + 1))" "$work/order" | head -n "$((count - viable))" | sort >"$work/round"
        while read -r crate shard name; do
            tried=$((tried + 1))
            case $crate in
            leader) skipped=$SLOW_TESTS users=leader ;;
            model | store) skipped='' users=$DEPENDENTS ;;
            *) skipped='' users="leader problems" ;;
            esac
            try_mutant "$crate" "$skipped" "$@"
            [ "$outcome" != missed ] || try_mutant "$users" '' "$@"
            case $outcome in
            unviable) continue ;;
            caught) caught=$((caught + 1)) ;;
            missed) echo "$name" >>"$work/missed" ;;
            *) die "cargo-mutants gave no result for $name: see $work/log" ;;
            esac
            viable=$((viable + 1))
            echo "$viable/$count $outcome $name"
        done <"$work/round"
    done
    [ ! -s "$work/missed" ] || { say "survivors"; cat "$work/missed"; }
    echo "the tests caught $caught of $viable mutants (seed $seed)"
    [ $((caught * 100)) -ge $((viable * LEAST_CAUGHT_PERCENT)) ] ||
        die "that is less than $LEAST_CAUGHT_PERCENT %: add tests for the survivors"
}
