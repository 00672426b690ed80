#!/bin/sh
# Copies WordPress into the volume at the first start. Apache starts as root, and its workers run as www-data.
set -e
if [ ! -e index.php ] && [ ! -e wp-includes/version.php ]; then
    echo "WordPress not found in $PWD - copying now..."
    tar -c --owner www-data --group www-data -C /usr/src/wordpress . | tar -x
fi
# shellcheck disable=SC1091 # it is in the image
. /etc/apache2/envvars
mkdir -p "$APACHE_RUN_DIR" "$APACHE_LOCK_DIR"
rm -f "$APACHE_PID_FILE"
exec "$@"
