<?php
// Mail that is deleted on a device goes to Trash.
$_prefs['use_trash']['value'] = 1;
