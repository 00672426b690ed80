<?php
foreach (['NAME', 'USER', 'PASSWORD', 'HOST'] as $name) {
    define("DB_$name", getenv("WORDPRESS_DB_$name"));
}
define('DB_CHARSET', 'utf8mb4');
$table_prefix = 'wp_';
// The test's hosts have no DNS server, so requests to other sites and to its own name would only wait.
define('WP_HTTP_BLOCK_EXTERNAL', true);
define('DISABLE_WP_CRON', true);
defined('ABSPATH') || define('ABSPATH', __DIR__ . '/');
require_once ABSPATH . 'wp-settings.php';
