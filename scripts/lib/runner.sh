# The runner of scripts/slow and scripts/bench: sourced after common.sh. Each of them sets `cases` to its table, with one row
# `NAME | MINUTES | ARGUMENTS | PURPOSE` for each case, and calls `main`. The code of a case is the function `case_NAME`,
# with `_` for `-`, or else the file scripts/cases/NAME.sh. It can use all of tests.sh and cases.sh.

# The time that a case gets to clean up after SIGTERM. Taking hosts down waits for up to a minute.
GRACE_SECONDS=90
NOT_CHECKED_CODE=3

self=scripts/${0##*/}
results=$(cargo_target_dir)/${0##*/}
variables=''

# rows [TABLE]
rows() { printf '%s\n' "${1:-$cases}" | sed 's/  *| */\t/g; s/| */\t/g; /^$/d'; }
field() { rows | awk -F '\t' -v name="$1" -v field="$2" '$1 == name { print $field }'; }
is_case() { [ -n "$(field "$1" 1)" ]; }

usage() {
    sed -n '2,/^[^#]/s/^# \{0,1\}//p' "$self"
    cat <<END

Cases need root, and install what they can. After a failure, the run goes on. Logs and a summary stay in ${results#"$PWD/"}.
The exit code is 1 if a case failed, and else $NOT_CHECKED_CODE if a prerequisite was missing that .ci/allowed-skips does not list.
Time limits do not count builds. Relative paths start at the repository's root.

  $self NAME...                    runs these cases
  $self NAME [--] ARGUMENT...      runs one with arguments; -- is needed if the first is also the name of a case
  $self --list [-q]                lists the cases; with -q, only their names
  $self --direct NAME [ARGUMENT...]    runs one on this terminal, without a log, a time limit or a summary

STARLING_BIN names the daemon, instead of a build. If the harness's programs are beside it, those are used too.
END
}

list() {
    case $* in
    -q) rows | cut -f 1 ;;
    '') rows | awk -F '\t' '{ printf "%-20s %3d min  %s\n", $1, $2, $4; if ($3) printf "%32s%s %s\n", "", $1, $3 }' ;;
    *) die "usage: $self --list [-q]" ;;
    esac
}

check_case() { is_case "$1" || die "there is no case '$1': $self --list shows them"; }

check_machine() {
    is_root || die "this needs root"
    [ -n "${STARLING_BIN:-}" ] || return 0
    if [ ! -f "$STARLING_BIN" ] || [ ! -x "$STARLING_BIN" ]; then die "STARLING_BIN names no program: $STARLING_BIN"; fi
    STARLING_BIN=$(realpath "$STARLING_BIN")
}

build_release() { run cargo build --release --locked --workspace --bin starling; }

# run_directly NAME ARGUMENT...
run_directly() {
    # All that a case mounts ends with this namespace, however the case ends.
    [ "${STARLING_CASE:-}" = "$1" ] || STARLING_CASE=$1 exec unshare --mount "$self" --direct "$@"
    shift
    work=$results/$STARLING_CASE
    mkdir -p "$work"
    . scripts/lib/tests.sh
    . scripts/lib/cases.sh
    code_of_case=case_$(echo "$STARLING_CASE" | tr - _)
    # shellcheck disable=SC1090 # each is checked by itself
    if command -v "$code_of_case" >/dev/null; then "$code_of_case" "$@"; else . "scripts/cases/$STARLING_CASE.sh"; fi
    [ -z "$failed_tests" ] || die "these failed:$failed_tests"
}

# Ends what is left of the case's process group. The keepers of its hosts then take those down.
end_case() {
    kill -s TERM -- "-$running" 2>/dev/null || return 0
    for _ in $(seq "$GRACE_SECONDS"); do
        sleep 1 || true
        kill -s 0 -- "-$running" 2>/dev/null || return 0
    done
    kill -s KILL -- "-$running" 2>/dev/null || true
}

# run_logged NAME ARGUMENT...  Sets `outcome`, `seconds` and `has_passed`. The case gets the assignments in `variables`.
run_logged() {
    log=$results/$1.log limit=$(($(field "$1" 2) * 60))
    export STARLING_NOT_CHECKED="$results/$1.not-checked" STARLING_UNTIMED="$results/$1.untimed"
    : >"$log"
    : >"$STARLING_NOT_CHECKED"
    rm -f "$STARLING_UNTIMED"
    # A shell starts background commands with these two signals ignored, and tests send them.
    # shellcheck disable=SC2086 # words on purpose
    setsid env --default-signal=INT,QUIT $variables "$self" --direct "$@" >>"$log" 2>&1 </dev/null &
    running=$!
    tail -n +1 -f --pid "$running" "$log" &
    printing=$!
    outcome='' seconds=0 before=$(date +%s)
    while [ -z "$outcome" ] && kill -s 0 "$running" 2>/dev/null; do
        # Ctrl-C also ends these commands.
        sleep 1 || true
        now=$(date +%s) || now=$before
        [ -e "$STARLING_UNTIMED" ] || seconds=$((seconds + now - before))
        before=$now
        [ "$seconds" -le "$limit" ] || outcome="failed: over its time limit"
        [ -z "$interrupted" ] || outcome=interrupted
    done
    end_case
    wait "$running" || outcome=${outcome:-failed}
    wait "$printing" || true
    has_passed=true
    if [ -n "$outcome" ]; then
        exit_code=1 has_passed=false
    elif [ -s "$STARLING_NOT_CHECKED" ]; then
        outcome="not checked: $(cut -d ' ' -f 1 "$STARLING_NOT_CHECKED" | sort -u | xargs)"
        [ -z "$(unlisted_skips "$STARLING_NOT_CHECKED")" ] || has_passed=false
        [ "$exit_code" != 0 ] || $has_passed || exit_code=$NOT_CHECKED_CODE
    else
        outcome=passed
    fi
}

# run_cases NAMES ARGUMENT...
run_cases() {
    names=$1
    shift
    mkdir -p "$results"
    commit=$(git describe --always --dirty --abbrev=8 --exclude '*' 2>/dev/null) || commit=unknown
    summary=$(printf '%-20s %7s  %s' CASE SECONDS RESULT) exit_code=0 interrupted=''
    trap 'interrupted=1' INT TERM HUP
    for name in $names; do
        outcome="not run" seconds=-
        if [ -z "$interrupted" ]; then
            say "$name: $(field "$name" 4)"
            run_logged "$name" "$@"
        fi
        summary=$(printf '%s\n%-20s %7s  %s' "$summary" "$name" "$seconds" "$outcome")
    done
    {
        say "$self at commit $commit${STARLING_BIN:+, with $STARLING_BIN}; logs: ${results#"$PWD/"}/NAME.log"
        echo "$summary"
    } | tee "$results/summary"
    [ -z "$interrupted" ] || exit 130
    exit "$exit_code"
}

main() {
    case ${1:-} in
    -h | --help) usage; exit ;;
    --list) shift; list "$@"; exit ;;
    --direct) shift; check_case "${1:-}"; check_machine; run_directly "$@"; exit ;;
    esac
    names='' count=0
    while [ $# -gt 0 ] && is_case "$1"; do
        names="$names $1" count=$((count + 1))
        shift
    done
    if [ $# -gt 0 ]; then
        if [ "$count" != 1 ] || [ -z "$(field "${names# }" 3)" ]; then
            die "there is no case '$1'${names:+, and only a single case that lists arguments takes some}: see $self --list"
        fi
        [ "$1" != -- ] || shift
    fi
    check_machine
    run_cases "${names:-$(list -q)}" "$@"
}
