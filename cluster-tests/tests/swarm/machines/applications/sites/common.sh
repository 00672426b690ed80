# shellcheck shell=sh
# The client of a site, at $URL on $ADDRESS. The working directory is the cluster's. Each site's script has these functions:
#   is_up                Succeeds once the new site can be set up.
#   create_user PROJECT  Runs on the old server.
#   set_up               Prepares the new site for the next two.
#   add_row TEXT         Succeeds only if the site has acknowledged the write.
#   upload TEXT          The same for a file.
#   read_all             Prints all rows, and the content of all files.

# No connection is kept, and none waits long for a host that is gone. root.pem is Pebble's.
request() {
    curl -fsS --noproxy '*' --connect-timeout 1 -m 30 --cacert root.pem --connect-to "::$ADDRESS:" "$@"
}

# Prints the files whose paths are the input. One that is missing is left out, and so counts as lost.
download() {
    sed "s|.*|url = $URL&|" >paths
    [ ! -s paths ] || request --retry 3 -K paths || true
}

# pages URL  Prints each page of a list in JSON.
pages() {
    page=1
    while list=$(request --retry 3 "$1$page") && [ "$list" != '[]' ]; do
        printf '%s\n' "$list"
        page=$((page + 1))
    done
}
