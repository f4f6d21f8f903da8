<?php
$conf['server']['server_list'] = 'none';
$conf['maillog']['driver'] = 'none';
$conf['sentmail']['driver'] = 'Null';
