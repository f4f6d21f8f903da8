//! `everpost report`: DMARC aggregate reports and TLS reports.

use admin_api::endpoints;
use admin_api::reports::{self as api, ReportSearch};
use admin_api::values::format_time;
use admin_client::output::{self, count, visible};
use admin_client::{Exit, Failure};

use super::Session;
use crate::cli::Report;

impl Session {
    pub(super) async fn reports(&self, command: Report) -> Result<(), Failure> {
        match command {
            Report::List { domain, since } => self.list_reports(domain, since).await,
            Report::Show { id } => self.show_report(id).await,
            Report::Send => {
                let sent = self.client.call(endpoints::SEND_REPORTS).await?;
                if self.json {
                    return output::json(&sent);
                }
                output::line(&format!("{} sent by this node", count(sent.sent, "report")));
                if sent.waiting > 0 {
                    let waiting = count(sent.waiting, "report");
                    output::line(&format!(
                        "{waiting} will be tried again later; the node's log has any errors"
                    ));
                }
                Ok(())
            }
        }
    }

    async fn list_reports(&self, domain: Option<String>, since: String) -> Result<(), Failure> {
        let search = ReportSearch {
            id: None,
            domain,
            since: Some(since),
        };
        let found = self.client.send(endpoints::REPORTS, &search).await?;
        if self.json {
            return output::json(&found);
        }
        let row = |report: &api::Report| {
            vec![
                report.id.clone(),
                format_time(report.begin).chars().take_while(|c| *c != ' ').collect(),
                report.kind.to_string(),
                report.domain.clone(),
                report.organization.clone(),
                report.passed.to_string(),
                report.failed.to_string(),
            ]
        };
        let rows: Vec<_> = found.reports.iter().map(row).collect();
        let headings = ["ID", "DAY", "KIND", "DOMAIN", "REPORTER", "PASSED", "FAILED"];
        output::table(&headings, &rows, "no reports");
        for message in &found.unreadable {
            output::note(&unreadable(message));
        }
        if found.truncated {
            output::note("older messages were not read: delete the reports that you no longer need");
        }
        Ok(())
    }

    async fn show_report(&self, id: String) -> Result<(), Failure> {
        let missing = format!("there is no report {}: see `everpost report list`", visible(&id));
        let search = ReportSearch {
            id: Some(id),
            ..ReportSearch::default()
        };
        let found = self.client.send(endpoints::REPORTS, &search).await?;
        let report = match (found.reports.first(), found.unreadable.first()) {
            (Some(report), _) => report,
            (None, Some(message)) => return Err(Failure::new(Exit::Failed, unreadable(message))),
            (None, None) => return Err(Failure::new(Exit::NoSuchObject, missing)),
        };
        if self.json {
            return output::json(report);
        }
        let api::Report {
            kind, passed, failed, ..
        } = report;
        let (about, from) = (visible(&report.domain), visible(&report.organization));
        output::line(&format!("{kind} report about {about} from {from}"));
        let (begin, end) = (format_time(report.begin), format_time(report.end));
        output::line(&format!("{begin} to {end}: {passed} passed, {failed} failed\n"));
        let row = |row: &api::ReportRow| {
            vec![
                row.source.clone(),
                row.count.to_string(),
                row.result.clone(),
                row.detail.clone(),
            ]
        };
        let rows: Vec<_> = report.rows.iter().map(row).collect();
        output::table(&["SOURCE", "COUNT", "RESULT", "DETAIL"], &rows, "it has no rows");
        Ok(())
    }
}

fn unreadable(message: &api::UnreadableReport) -> String {
    let (time, reason) = (format_time(message.received), visible(&message.reason));
    format!(
        "cannot read the attachment of message {} of {time}: {reason}",
        message.id
    )
}
