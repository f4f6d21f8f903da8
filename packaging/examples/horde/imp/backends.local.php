<?php
$servers['imap']['hostspec'] = 'mail.example.org';
$servers['imap']['port'] = 993;
$servers['imap']['secure'] = 'ssl';
