//! SELECT, EXAMINE, CLOSE, UNSELECT (RFC 3501 6.3.1, 6.3.2, 6.4.2; RFC 3691).

use core_types::MailboxName;
use imap_proto::command::{Qresync, SelectOptions};
use imap_proto::{Code, SequenceSet, Status};
use mailstore::{AccountMail, Rights};
use state::rows::MailboxRow;

use crate::errors::{Answer, End, Failure};
use crate::fetch::PAGE;
use crate::namespace::missing;
use crate::selected::{Expected, Mailbox};
use crate::session::Session;

impl Mailbox {
    /// Whether this selection allows a change that needs these rights.
    pub(crate) fn may(&self, rights: Rights) -> bool {
        !self.read_only && self.rights.contains(rights)
    }

    /// RFC 4314 5.1.1: only the flags that the user may change.
    pub(crate) fn permanent_flags(&self) -> Code {
        let rights = if self.read_only { Rights::NONE } else { self.rights };
        Code::PermanentFlags(rights.permitted(&self.flags()), rights.contains(Rights::WRITE))
    }
}

impl Session {
    pub(crate) async fn select(
        &mut self,
        name: &MailboxName,
        options: &SelectOptions,
        read_only: bool,
    ) -> Result<Answer, Failure> {
        self.login()?;
        self.check_qresync(options.qresync.is_some())?;
        self.end_selection().await?;
        self.client.enabled.condstore |= options.condstore;
        let (mail, mut row) = self.locate(name).await?.ok_or_else(missing)?;
        if let Some(known) = &options.qresync
            && known.uid_validity == row.uid_validity
        {
            row = mail.pass_island_uids(row, known.modseq).await?;
        }
        // RFC 4314 5.2. All users of a mailbox share its flags.
        let changes = Rights::INSERT | Rights::EXPUNGE | Rights::FLAGS;
        let is_writable = !read_only && mail.rights(row.guid).await?.intersects(changes);
        let as_of = mail.as_of();
        let opened = Mailbox::open(&mail, &row, !is_writable || as_of.is_some(), !self.client.enabled.rev2).await?;
        let (mailbox, row) = opened.ok_or_else(missing)?;
        if self.client.enabled.rev2 {
            self.list_selected(name, &row).await?;
        }
        // RFC 7162 3.2.5: with another UIDVALIDITY the parameter is ignored.
        match options
            .qresync
            .as_ref()
            .filter(|known| known.uid_validity == row.uid_validity)
        {
            Some(known) => self.resynchronise(&mail, &mailbox, &row, known).await?,
            None => self.describe(&mailbox, &row).await?,
        }
        let login = self.login()?;
        login.mailbox = Some(mailbox);
        login.owners.selected = mail.is_shared().then(|| Box::new(mail.clone()));
        if let Some(time) = as_of {
            let time = mime::format_date(time);
            let text = match mail.is_shared() {
                true => format!("The owner's site cannot be reached. This is the mailbox as of {time}, read-only"),
                false => {
                    format!("Your home site cannot be reached. This is your mail as of {time}; it can only be read")
                }
            };
            self.client
                .say(|encoder| encoder.untagged(Status::Ok, Some(&Code::Alert), &text))
                .await?;
            return Ok(Answer::ok_with(Code::ReadOnly, "Completed, from a mirror"));
        }
        Ok(if read_only {
            Answer::ok_with(Code::ReadOnly, "EXAMINE completed")
        } else {
            let code = if is_writable { Code::ReadWrite } else { Code::ReadOnly };
            Answer::ok_with(code, "SELECT completed")
        })
    }

    /// Follows a change of the rights on another user's mailbox that is selected. Without `r` the session ends, since
    /// IMAP has no other way to take a selection back.
    pub(crate) async fn check_rights(&mut self) -> Result<(), End> {
        let Ok((client, mail, mailbox)) = self.selected() else {
            return Ok(());
        };
        if !mail.is_shared() {
            return Ok(());
        }
        // Whatever reads or changes mail checks for itself, and reports the error.
        let Ok(rights) = mail.rights(mailbox.guid).await else {
            return Ok(());
        };
        if !rights.contains(Rights::READ) {
            return Err(End::Bye("The selected mailbox is no longer shared with you"));
        }
        if std::mem::replace(&mut mailbox.rights, rights) == rights {
            return Ok(());
        }
        let code = mailbox.permanent_flags();
        client
            .say(|encoder| encoder.untagged(Status::Ok, Some(&code), "Your rights have changed"))
            .await
    }

    /// RFC 3501 6.3.1: also a SELECT that fails ends the selection before it. RFC 7162 3.2.11: the client is told so.
    pub(crate) async fn end_selection(&mut self) -> Result<(), End> {
        if self.login.as_mut().and_then(|login| login.mailbox.take()).is_none() {
            return Ok(());
        }
        self.client
            .say(|encoder| encoder.untagged(Status::Ok, Some(&Code::Closed), "Previous mailbox closed"))
            .await
    }

    /// Describes the mailbox and what changed in it (RFC 7162 3.2.5.1).
    async fn resynchronise(
        &mut self,
        mail: &AccountMail,
        mailbox: &Mailbox,
        row: &MailboxRow,
        known: &Qresync,
    ) -> Result<(), Failure> {
        // RFC 7162 3.2.5.1: a client that names no UIDs asks about those below UIDNEXT.
        let last = row.uid_next.0.saturating_sub(1);
        let below_uid_next = SequenceSet::from_ranges((last > 0).then_some(1..=last));
        let uids = known.known_uids.as_ref().unwrap_or(&below_uid_next);

        // What can fail comes before the client hears the new HIGHESTMODSEQ.
        let vanished = mailbox.vanished_since(mail, uids, known.modseq).await?;
        let numbers = mailbox.numbers(uids, true)?;
        let changed = mailbox.changed_since(mail, numbers, known.modseq).await?;
        self.describe(mailbox, row).await?;
        self.client.say_vanished(true, &vanished).await?;
        for (count, number) in (1_u32..).zip(changed.into_iter().flatten()) {
            mailbox.tell_flags(&mut self.client, number, true).await?;
            if count.is_multiple_of(PAGE) {
                self.client.pause().await?;
            }
        }
        Ok(())
    }

    async fn describe(&mut self, mailbox: &Mailbox, row: &MailboxRow) -> Result<(), Failure> {
        let flags = mailbox.flags();
        let permanent = mailbox.permanent_flags();
        let (view, rev1) = (&mailbox.view, !self.client.enabled.rev2);
        let unseen = view.first_unseen().filter(|_| !self.client.enabled.uid_only);
        self.client
            .say(|encoder| {
                encoder.flags(&flags);
                encoder.untagged(Status::Ok, Some(&permanent), "Flags that last");
                encoder.exists(view.exists());
                if rev1 {
                    encoder.recent(view.recent());
                }
                if rev1 && let Some(unseen) = unseen {
                    encoder.untagged(Status::Ok, Some(&Code::Unseen(unseen)), "First unseen");
                }
                encoder.untagged(Status::Ok, Some(&Code::UidValidity(row.uid_validity)), "UIDs valid");
                encoder.untagged(Status::Ok, Some(&Code::UidNext(row.uid_next)), "Next UID");
                encoder.untagged(Status::Ok, Some(&Code::MailboxId(row.guid)), "Mailbox ID");
            })
            .await?;
        if self.client.enabled.condstore {
            mailbox.tell_modseq(&mut self.client).await?;
        }
        Ok(())
    }

    /// Without EXPUNGE responses (RFC 3501 6.4.2). Without the right to expunge it only closes (RFC 4314 4).
    pub(crate) async fn close(&mut self) -> Result<Answer, Failure> {
        let (_, mail, mailbox) = self.selected()?;
        if mailbox.may(Rights::EXPUNGE) {
            // Others may have marked some meanwhile. Where that cannot be looked at, what is known goes.
            let _ = mailbox.pull(mail, &Expected::new()).await;
            self.expunge_deleted(None).await?;
        }
        self.login()?.mailbox = None;
        Ok(Answer::ok("CLOSE completed"))
    }

    pub(crate) fn unselect(&mut self) -> Result<Answer, Failure> {
        self.selected()?;
        self.login()?.mailbox = None;
        Ok(Answer::ok("UNSELECT completed"))
    }
}
