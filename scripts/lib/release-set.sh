# `scripts/slow --release`: sourced after runner.sh. It runs the rows of `release_set` on one release build of HEAD.
# The record target/slow/release/COMMIT has the binary's SHA-256, and then `NAME SECONDS OUTCOME` for each case that has passed.

# The variables that say where things are. Any other could make a case check less than the record says.
KEPT_VARIABLES='APPLICATIONS|DOCKERD|DOCKER_PLUGINS|HOSTS_DIR|LOG_RECEIVERS|OAUTH2_PROXY|PYTHON|RCLONE|RELEASES|WAGTAIL|WEB|WEED'

# Prints the commit, or `dirty`. The tests are compiled from the work tree, so its changes count too.
tree_state() {
    changes=$(git status --porcelain)
    if [ -n "$changes" ]; then echo dirty; else git rev-parse HEAD; fi
}

# set_field NAME NUMBER
set_field() { rows "$release_set" | awk -F '\t' -v name="$1" -v field="$2" '$1 == name { print $field }'; }
set_names() { rows "$release_set" | cut -f 1; }

# Prints the record, and for each case that it lacks the line in `failures`. Fails if it lacks any.
show_record() {
    lacking=''
    say "the release's set at $state, with the binary $(head -n 1 "$record")"
    printf '%-20s %7s  %s\n' CASE SECONDS RESULT
    for name in $(set_names); do
        line=$(grep "^$name " "$record") || {
            line=$(echo "$failures" | grep "^$name ") || line="$name - has not passed"
            lacking=1
        }
        echo "$line" | { read -r _ took result && printf '%-20s %7s  %s\n' "$name" "$took" "$result"; }
    done
    [ -z "$lacking" ]
}

check_record() {
    [ "$state" != dirty ] || die "the work tree has changes, so no result counts: commit or remove them"
    [ -f "$record" ] || die "the release's set has not run at $state: run \`$self --release\`"
    show_record || die "the release's set has not passed at $state: \`$self --release\` resumes it"
}

# Sets STARLING_BIN to a copy of the release build, which a later build cannot replace. Keeps only a record of that binary.
begin_record() {
    need_rust
    [ -n "${STARLING_RELEASES:-}" ] || run scripts/released-binaries
    build_release
    export STARLING_BIN="$results/release/starling"
    # Another run may be using it.
    install -CD "$(built release starling)" "$STARLING_BIN"
    binary=$(sha256sum <"$STARLING_BIN" | cut -d ' ' -f 1)
    if [ "$state" = dirty ] || [ "$(head -n 1 "$record" 2>/dev/null)" != "$binary" ]; then echo "$binary" >"$record"; fi
}

ensure_same_tree() { [ "$(tree_state)" = "$state" ] || die "the work tree has changed during the run: return to $state, and run this again"; }

# run_release_set NAME...
run_release_set() {
    for name; do set_names | grep -Fqx -- "$name" || die "the release's set has no case '$name': it has $(set_names | xargs)"; done
    [ -z "${STARLING_BIN:-}" ] || die "the release's set builds its own binary: unset STARLING_BIN"
    check_machine
    for variable in $(env | grep -Eo '^STARLING_\w+' | grep -Evx "STARLING_($KEPT_VARIABLES)"); do unset "$variable"; done
    [ "$state" != dirty ] || say "the work tree has changes, so this run cannot be resumed, and counts for no release"
    begin_record
    ensure_same_tree
    exit_code=0 interrupted=''
    trap 'interrupted=1' INT TERM HUP
    for name; do
        [ -z "$interrupted" ] || break
        if grep -q "^$name " "$record"; then continue; fi
        say "$name: $(field "$name" 4)"
        variables=$(set_field "$name" 2)
        # shellcheck disable=SC2046 # words on purpose
        run_logged "$name" $(set_field "$name" 3)
        ensure_same_tree
        if $has_passed; then
            echo "$name $seconds $outcome" >>"$record"
        else
            failures=$(printf '%s\n%s' "$failures" "$name $seconds $outcome")
        fi
    done
    show_record || say "logs: ${results#"$PWD/"}/NAME.log; \`$self --release\` repeats only what has not passed"
    [ -z "$interrupted" ] || exit 130
    exit "$exit_code"
}

release_main() {
    state=$(tree_state)
    record=$results/release/$state failures=''
    # shellcheck disable=SC2046 # words on purpose
    case $* in
    '') run_release_set $(set_names) ;;
    --check) check_record ;;
    -*) die "usage: $self --release [--check | NAME...]" ;;
    *) run_release_set "$@" ;;
    esac
}
