<?php
// /etc/horde/horde/conf.php: Horde as an ActiveSync gateway. See docs/guides/activesync.md.
require __DIR__ . '/conf.php.dist';

$conf['secret_key'] = trim(file_get_contents('/var/lib/horde-gateway/secret'));
$conf['debug_level'] = E_ERROR;
$conf['log'] = [
    'enabled' => true,
    'type' => 'stream',
    'name' => 'php://stderr',
    'ident' => 'HORDE',
    'priority' => 'ERR',
    'params' => ['append' => true, 'format' => 'default'],
];

// Horde has no users of its own. Its mail application, IMP, checks each password by logging in to IMAP.
$conf['auth'] = ['driver' => 'application', 'params' => ['app' => 'imp'], 'admins' => []];

$conf['mailer'] = ['type' => 'smtp', 'params' => [
    'host' => 'mail.example.org',
    'port' => 465,
    'secure' => 'ssl',
    'context' => ['ssl' => ['verify_peer' => true, 'verify_peer_name' => true]],
    'auth' => true,
    'username_auth' => true,
    'password_auth' => true,
]];

$conf['sql'] = ['phptype' => 'sqlite', 'database' => '/var/lib/horde-gateway/horde.db', 'charset' => 'utf-8'];
$conf['cache'] = ['driver' => 'Null'];
foreach (['prefs', 'history', 'perms', 'group'] as $store) {
    $conf[$store] = ['driver' => 'Sql', 'params' => ['driverconfig' => 'horde']];
}

$conf['activesync'] = [
    'enabled' => true,
    'version' => '14.1',
    'emailsync' => true,
    'auth' => ['type' => 'basic'],
    'storage' => 'Sql',
    'params' => ['driverconfig' => 'horde'],
    'logging' => ['type' => false],
    'ping' => [
        'deviceping' => true,
        'heartbeatmin' => 60,
        'heartbeatdefault' => 480,
        'heartbeatmax' => 2700,
        'waitinterval' => 15,
    ],
];
