# shellcheck shell=sh
repository=/api/v1/repos/ops/notes

is_up() { request "$URL/api/healthz"; }

create_user() {
    docker compose -p "$1" exec -T -u git server gitea admin user create --username ops --email ops@example.com --random-password \
        --must-change-password=false --access-token --access-token-scopes all >created
    sed -n 's/^Access token.* /Authorization: token /p' created | grep . >token
}

post() { request -H @token -H 'Content-Type: application/json' -o /dev/null -d "$@"; }

set_up() {
    post '{"name": "notes", "auto_init": true, "readme": "Default"}' -m 120 "$URL/api/v1/user/repos"
    post '{"title": "uploads"}' "$URL$repository/issues"
}

add_row() { post "{\"title\": \"$1\"}" "$URL$repository/issues"; }

upload() { echo "$1" | request -H @token -o /dev/null -F 'attachment=@-;filename=upload.txt' "$URL$repository/issues/1/assets"; }

read_all() {
    # This one comes from the Git repository.
    request "$URL$repository/raw/README.md" | grep -q notes
    pages "$URL$repository/issues?limit=50&page=" | grep -o '"title":"[^"]*"'
    request "$URL$repository/issues/1/assets" | grep -o '/attachments/[^"]*' | download
}
