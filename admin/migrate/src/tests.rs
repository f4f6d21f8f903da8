//! Sources and writers, on files and against a scripted server.

mod properties;

use std::fs;
use std::path::Path;

use admin_api::transfer::{MailboxInfo, MessageInfo};
use admin_client::{ImportTls, MboxDialect};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use crate::ImportServer;
use crate::account_list;
use crate::export::{Format, Writer};
use crate::imap::{Imap, Login, Servers};
use crate::maildir::Maildir;
use crate::mbox::Mbox;
use crate::names::mailbox_name;
use crate::report::AccountReport;
use crate::source::{Source, format_uidl};
use crate::sync::prepare;

/// A line for each mailbox, each message and all that was skipped.
async fn dump(mut source: impl Source) -> Vec<String> {
    let (mut report, mut lines) = (AccountReport::new("ann@example.test"), Vec::new());
    let found = source.folders(&mut report).await.unwrap();
    for folder in &found.folders {
        let name = mailbox_name(&folder.levels).unwrap();
        let mut listing = match source.list(folder, &mut report).await {
            Ok(listing) => listing,
            Err(reason) => {
                report.skip(name.to_string(), reason);
                continue;
            }
        };
        let numbers = prepare(listing.numbers, &mut listing.entries, name.as_str(), &mut report).unwrap_or_default();
        let mark = if found.subscriptions.contains(&folder.levels) {
            " subscribed"
        } else {
            ""
        };
        lines.push(format!("{name} {} {}{mark}", numbers.uid_validity, numbers.uid_next));
        let contents = source.read(folder, &mut listing.entries).await.unwrap();
        for (entry, content) in listing.entries.iter_mut().zip(contents) {
            entry.flags.sort();
            let text = content.map_or_else(|reason| reason, |bytes| String::from_utf8(bytes.to_vec()).unwrap());
            let (uid, flags, uidl) = (
                entry.uid.unwrap_or(0),
                entry.flags.join(" "),
                entry.uidl.as_deref().unwrap_or("-"),
            );
            lines.push(format!("{uid} {} ({flags}) {uidl} {text}", entry.date));
        }
    }
    lines.extend(
        report
            .skipped
            .iter()
            .map(|skipped| skipped.reason.rsplit(": ").next().unwrap().to_owned()),
    );
    lines
}

/// Writes files that were last changed at second 7.
fn tree(files: &[(&str, &str)]) -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = root.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        let date = std::time::UNIX_EPOCH + std::time::Duration::from_secs(7);
        fs::File::open(path).unwrap().set_modified(date).unwrap();
    }
    root
}

async fn dump_mbox(text: &str, dialect: Option<MboxDialect>) -> Vec<String> {
    let root = tree(&[("file", text)]);
    dump(Mbox::open(&root.path().join("file"), None, dialect).unwrap()).await
}

#[tokio::test]
async fn a_courier_maildir_keeps_uids_uidls_and_keywords() {
    let root = tree(&[
        ("cur/a:2,RS", "A: 1\n\nx\r\n"),
        ("cur/b+c:2,", "B: 2\n"),
        ("new/d", "D: 3\n"),
        ("courierimapuiddb", "1 99 12\n4 b+c\n9 a\n11 gone\n"),
        ("courierpop3dsizelist", "/2 3 55\na:2,S 11 2:55\nb+c 6 0:0\n"),
        ("courierimapkeywords/:list", "one\ntwo\n\na:0 1\nd:0\n"),
        ("courierimapkeywords/.123.d", "three\n"),
        ("courierimapsubscribed", "INBOX.A.&AOQ-\nshared.x\n"),
        (".A.&AOQ-/cur/e:2,T", "E: 4\n"),
    ]);
    let expected = [
        "INBOX 99 12",
        "4 7 () b+2Bc B: 2\r\n",
        "9 7 (\\Answered \\Seen one two) UID2-55 A: 1\r\n\r\nx\r\n",
        "0 7 (three) - D: 3\r\n",
        "A/\u{e4} 0 0 subscribed",
        "0 7 (\\Deleted) - E: 4\r\n",
    ];
    assert_eq!(dump(Maildir::open(root.path(), None).unwrap()).await, expected);
}

#[tokio::test]
async fn nothing_outside_a_maildir_is_read() {
    let root = tree(&[
        ("secret/cur/s", "secret"),
        ("mail/cur/a:2,", "A: 1\n"),
        ("mail/cur/z:2,", "BZh61AY"),
        ("mail/dovecot-uidlist", "3 V16 N2\n1 :../../secret/cur/s\n17 W5 :a\n"),
        ("mail/.\\2e\\2e..x/cur/b", "B: 2\n"),
        ("mail/.corrupt/cur/c", "C: 3\n"),
        ("mail/.corrupt/dovecot-uidlist", "3 V1 N2\nnonsense\n"),
    ]);
    let path = |name: &str| root.path().join(name);
    std::os::unix::fs::symlink(path("secret/cur/s"), path("mail/cur/s")).unwrap();
    std::os::unix::fs::symlink(path("secret"), path("mail/.link")).unwrap();
    let expected = [
        "INBOX 16 18",
        "17 7 () 0000001100000010 A: 1\r\n",
        "0 7 () - it is compressed or encrypted: import this account by IMAP",
        "__/_/x 0 0",
        "0 7 () - B: 2\r\n",
        "it is a symbolic link, which is not followed",
        "it is a symbolic link, which is not followed",
        "repair it, or remove the file to import under new UIDs",
    ];
    assert_eq!(dump(Maildir::open(&path("mail"), None).unwrap()).await, expected);
}

#[tokio::test]
async fn mbox_dialects_give_the_same_messages() {
    let (first, second) = (
        "From a@b Thu Jan  1 00:01:00 1970\n",
        "From - Thu Jan 01 01:02:00 +0100 1970\n",
    );
    let plain = "x\n\nFrom here on\nNote: y\n>From z\n";
    let expected = [
        "INBOX 0 0".to_owned(),
        format!("0 60 (\\Seen) - A: 1\r\n\r\n{}", plain.replace('\n', "\r\n")),
        "0 120 () - B: 2\r\n\r\nend\r\n".to_owned(),
    ];
    let file = |fields: &str, body: &str| format!("{first}A: 1\n{fields}\n\n{body}\n{second}B: 2\n\nend\n\n");
    let rd = file("Status: RO", "x\n\n>From here on\nNote: y\n>>From z\n");
    for text in [
        file(
            "X-Mozilla-Status: 0001\nContent-Length: 3",
            "x\n\nFrom here on\nNote: y\n>>From z\n",
        ),
        file(&format!("Status: R\nContent-Length: {}", plain.len()), plain),
        format!("\u{feff}\r\n{}", rd.replace('\n', "\r\n")),
        rd.replace("z\n\nFrom", "z\nFrom").replace("end\n\n", "end\n"),
        rd.clone(),
    ] {
        assert_eq!(dump_mbox(&text, None).await, expected, "{text}");
    }
    assert_eq!(
        dump_mbox(&rd.replace(">>", ">"), Some(MboxDialect::Mboxo)).await[1],
        expected[1].replace('>', "")
    );
    assert_eq!(
        dump_mbox("Subject: x\n", None).await,
        ["it does not begin with \"From \""]
    );
    assert_eq!(dump_mbox(&rd.replace('\n', "\r"), None).await, ["convert them to LF"]);
}

#[tokio::test]
async fn an_export_is_read_back_as_it_was() {
    let text = "A: 1\r\n\r\n>From x\r\n\r\nFrom a@b Thu Jan  1 00:01:00 1970\r\nB: 2\r\n\r\n";
    let mailbox = MailboxInfo {
        name: "~v1.2/\u{e4}\\2e".to_owned(),
        uid_validity: 5,
        uid_next: 9,
        ..MailboxInfo::default()
    };
    for format in [
        Format::Maildir,
        Format::Mbox(MboxDialect::Mboxcl2),
        Format::Mbox(MboxDialect::Mboxrd),
    ] {
        let (root, mut report) = (tree(&[]), AccountReport::default());
        let mut writer = Writer::create(root.path(), format, &mailbox, &mut report).unwrap();
        for uid in [3, 8] {
            let message = MessageInfo {
                uid,
                guid: uid.to_string(),
                internal_date: 1_000_000_000_000,
                flags: ["\\Draft", "$Work", "\\Seen"].map(str::to_owned).into(),
                ..MessageInfo::default()
            };
            writer.add(&message, text.as_bytes(), &mut report).unwrap();
        }
        writer.finish().unwrap();
        let found = match format {
            Format::Maildir => dump(Maildir::open(root.path(), None).unwrap()).await,
            Format::Mbox(_) => dump(Mbox::open(root.path(), None, None).unwrap()).await,
        };
        let kept = u32::from(format != Format::Mbox(MboxDialect::Mboxrd));
        let line = |uid: u32| format!("{} 1000000000 ($Work \\Draft \\Seen) - {text}", uid * kept);
        assert_eq!(
            found,
            [format!("{} {} {}", mailbox.name, 5 * kept, 9 * kept), line(3), line(8)]
        );
    }
}

#[tokio::test]
async fn takeout_labels_give_mailboxes_and_flags() {
    let labels = [
        "Inbox,Unread,Category Updates,Work/2020",
        "=?UTF-8?Q?Archiv=C3=A9s,Envoy=C3=A9?=",
        "Archived,Starred,\n \"Tax, old\",IMAP_$Forwarded",
        "Trash,Work/2020,Important",
        "Archiviert,Ungelesen",
    ];
    let message = |(number, labels): (usize, &&str)| {
        format!("From 1@xxx Thu Jan 01 00:00:0{number} +0000 1970\nX-GM-THRID: 1\nX-Gmail-Labels: {labels}\n\nx\n\n")
    };
    let text: String = labels.iter().enumerate().map(message).collect();
    let lines = dump_mbox(&text, None).await;
    let expected = [
        "Archive 0 0",
        "0 4 ()",
        "INBOX 0 0",
        "0 0 ()",
        "Sent 0 0",
        "0 1 (\\Seen)",
        "Tax, old 0 0",
        "0 2 ($Forwarded \\Flagged \\Seen)",
        "Trash 0 0",
        "0 3 ($Important \\Seen)",
        "Work/2020 0 0",
        "0 0 ()",
    ];
    assert_eq!(
        Vec::from_iter(lines.iter().map(|line| line.split(" - ").next().unwrap())),
        expected
    );
    // A sender's fields choose nothing.
    let forged = "From a@b Thu Jan  1 00:00:00 1970\nReturn-Path: <>\nX-GM-THRID: 1\nX-Gmail-Labels: Starred,Sent\n\n";
    let lines = dump_mbox(forged, None).await;
    assert!(lines[0] == "INBOX 0 0" && lines[1].starts_with("0 0 () "), "{lines:?}");
}

#[test]
fn options_that_cannot_be_right_are_refused_by_name() {
    let refusal = |change: &dyn Fn(&mut ImportServer)| {
        let mut options = ImportServer {
            server: "old.example.org".to_owned(),
            ..ImportServer::default()
        };
        change(&mut options);
        Servers::new(&options).err().unwrap()
    };
    for text in [
        "imaps://old",
        "imaps://ann:secret@old:993",
        "old:993:993",
        "old:0",
        "old/imap",
        "",
    ] {
        let error = refusal(&|options| options.server = text.to_owned());
        assert!(error.starts_with("--server: ") && !error.contains("secret"), "{error}");
        assert!(refusal(&|options| options.pop3_server = Some(text.to_owned())).starts_with("--pop3-server: "));
    }
    let plain = |options: &mut ImportServer| {
        options.token_url = Some("login.example.org:443".to_owned());
        options.client_id = Some("app".to_owned());
    };
    assert!(refusal(&plain).starts_with("--token-url: "));
    assert!(refusal(&|options| options.client_id = Some("app".to_owned())).contains("--token-url"));
    assert!(refusal(&|options| options.service_account = Some("{}".to_owned())).starts_with("--service-account-file"));
}

/// Answers as an old server whose message 2 ends the session.
async fn serve(listener: tokio::net::TcpListener) {
    while let Ok((stream, _)) = listener.accept().await {
        let (input, mut output) = stream.into_split();
        output.write_all(b"* OK ready\r\n").await.unwrap();
        let mut input = BufReader::new(input).lines();
        while let Ok(Some(line)) = input.next_line().await {
            let response = match line.strip_prefix("A1 ").unwrap() {
                "CAPABILITY" => "* CAPABILITY IMAP4rev1 NAMESPACE\r\n",
                "LOGIN \"ann\" \"p\\\"w\"" => "",
                "NAMESPACE" => "* NAMESPACE ((\"INBOX.\" \".\")) NIL ((\"shared.\" \".\"))\r\n",
                "LIST \"\" \"*\"" => {
                    "* LIST () \".\" {11}\r\nINBOX.a/b.c\r\n* LIST (\\Noselect) \".\" \"INBOX.a/b\"\r\n\
                     * LIST () \".\" shared.x\r\n"
                }
                "LSUB \"\" \"*\"" => "* LSUB () \".\" \"INBOX.a/b.c\"\r\n",
                "EXAMINE \"INBOX\"" => "* 0 EXISTS\r\n* OK [UIDVALIDITY 4] ends like a literal {9}\r\n",
                "EXAMINE \"INBOX.a/b.c\"" => "* 3 EXISTS\r\n* OK [UIDVALIDITY 6]\r\n",
                "UID FETCH 1:* (UID FLAGS INTERNALDATE RFC822.SIZE)" => {
                    "* 1 FETCH (UID 2 FLAGS () RFC822.SIZE 4)\r\n\
                     * 2 FETCH (INTERNALDATE \" 1-Jan-1970 00:00:05 -0100\" FLAGS (\\Recent \\Seen a%b k) UID 3)\r\n"
                }
                "UID FETCH 3 (UID BODY.PEEK[])" => "* 2 FETCH (BODY[] {4}\r\nA: 1 UID 3)\r\n",
                "UID FETCH 2,3 (UID BODY.PEEK[])" | "UID FETCH 2 (UID BODY.PEEK[])" => break,
                other => panic!("{other}"),
            };
            output
                .write_all(format!("{response}A1 OK\r\n").as_bytes())
                .await
                .unwrap();
        }
    }
}

#[tokio::test]
async fn a_message_that_ends_the_imap_session_costs_no_other() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(serve(listener));
    let options = ImportServer {
        server: format!("127.0.0.1:{port}"),
        tls: Some(ImportTls::None),
        ..ImportServer::default()
    };
    let servers = Servers::new(&options).unwrap();
    let login = Login {
        user: "ann".to_owned(),
        password: "p\"w".to_owned(),
    };
    let lost = format!("2 0 () - 127.0.0.1 port {port}: the server closed the connection");
    let expected = [
        "a_b/c 6 4 subscribed",
        lost.as_str(),
        "3 3605 (\\Seen k) - A: 1",
        "INBOX 4 1",
        "the server has 3 messages, and listed only 2",
    ];
    assert_eq!(dump(Imap::open(&servers, login, None).await.unwrap()).await, expected);
}

#[test]
fn account_lists_are_read_as_spreadsheets_save_them() {
    let jobs = account_list::parse(b"account,path,password\nann@example.org,/a b,\"x;,y\"\n").unwrap();
    assert_eq!(jobs[0].path.as_deref(), Some(Path::new("/a b")));
    assert_eq!((jobs.len(), jobs[0].password.as_deref()), (1, Some("x;,y")));
    for text in [
        "\u{feff}Accounts, old server;;\r\n;;\r\nNo;Password; E-Mail ;Path\r\n1;\"x;,y\";ann@example.org\u{a0};/a b\r\n;;;\r\n",
        "address\tpath\tpassword\r# comment\rann@example.org\t/a b\tx;,y",
    ] {
        assert_eq!(account_list::parse(text.as_bytes()).unwrap(), jobs, "{text}");
    }
    for (bytes, cause) in [
        (&b"ann@example.org,/a\n"[..], "no header row"),
        (b"title\naccount,path\nann@example.org,/a\n\nbob,/b\n", "line 5"),
        (b"account,path\nann@example.org,/a,b\n", "more cells"),
        (
            b"account,path\nann@example.org,\"/a\nbob@example.org,/b\n",
            "quotation mark",
        ),
        (b"account,path\nann@example.org,/\xe4\n", "UTF-8"),
    ] {
        let error = account_list::parse(bytes).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn uidl_formats_are_those_of_dovecot() {
    assert_eq!(format_uidl("UID%u-%v", 10, 11, None).unwrap(), "UID10-11");
    assert_eq!(format_uidl("%04Xv.%f", 10, 11, Some("a")).unwrap(), "000b.a");
    assert_eq!(
        [format_uidl("%Mf", 1, 1, Some("a")), format_uidl("%f", 1, 1, None)],
        [None, None]
    );
}
