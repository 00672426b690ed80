# shellcheck shell=sh
password=the-password-of-admin

is_up() { request "$URL/wp-admin/install.php" | grep -q weblog_title; }

# The installer does that.
create_user() { :; }

set_up() {
    request -m 120 -d "weblog_title=Blog&user_name=admin&admin_password=$password&admin_password2=$password&admin_email=admin@example.com" \
        "$URL/wp-admin/install.php?step=2" | grep -q Success
}

member() { echo "<member><name>$1</name><value><$2>$3</$2></value></member>"; }

# call METHOD MEMBERS  A fault has the status 200 too, but no parameters.
call() {
    request -H 'Content-Type: text/xml' -d "<methodCall><methodName>$1</methodName><params>
        <param><value><int>1</int></value></param><param><value><string>admin</string></value></param>
        <param><value><string>$password</string></value></param><param><value><struct>$2</struct></value></param>
        </params></methodCall>" "$URL/xmlrpc.php" | grep -q '</params>'
}

add_row() { call wp.newPost "$(member post_title string "$1")$(member post_status string publish)"; }

upload() {
    call wp.uploadFile "$(member name string "$1.txt")$(member type string text/plain)$(member bits base64 "$(echo "$1" | base64)")"
}

read_all() {
    request -o /dev/null "$URL/"
    pages "$URL/?rest_route=/wp/v2/posts&_fields=title&orderby=id&per_page=100&page="
    pages "$URL/?rest_route=/wp/v2/media&_fields=source_url&orderby=id&per_page=100&page=" | tr -d "\\\\" |
        grep -o '/wp-content/uploads/[^"]*' | download
}
