<?php
foreach (['NAME', 'USER', 'PASSWORD', 'HOST'] as $name) {
    define("DB_$name", getenv("WORDPRESS_DB_$name"));
}
define('DB_CHARSET', 'utf8mb4');
$table_prefix = 'wp_';
// The test's hosts reach no other site.
define('WP_HTTP_BLOCK_EXTERNAL', true);
defined('ABSPATH') || define('ABSPATH', __DIR__ . '/');
require_once ABSPATH . 'wp-settings.php';
