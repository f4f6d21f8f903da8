//! DMARC aggregate reports (RFC 7489 appendix C): counting messages, and writing and reading the XML.

use std::collections::BTreeMap;

use admin_types::reports::{Report, ReportKind};
use mailauth::{ArcSet, Observer, Override, Policy, Results, Verdict};
use serde::{Deserialize, Serialize};
use xml::{Options, Reader, escape};

use crate::Counters;
use crate::counters::Rows;
use crate::destinations::DESTINATIONS_MAX;
use crate::message::Heading;
use crate::summary::{Summary, cut};

/// DKIM results, and ARC sets, that are reported for one message.
const SIGNATURES_MAX: usize = 8;
/// For received reports. The schema needs five levels.
const OPTIONS: Options = Options {
    depth_max: 16,
    refuses_doctype: true,
    replacement: Some("?"),
    ..Options::LENIENT
};

/// A domain's DMARC record.
#[derive(Serialize, Deserialize)]
pub(crate) struct Published {
    /// The content of `policy_published`.
    xml: String,
    /// The addresses in `rua=`.
    pub(crate) report_to: Vec<String>,
}

/// The XML of a `record` element, in the pieces around its count.
#[derive(Serialize, Deserialize)]
struct Row {
    source: String,
    evaluated: String,
    results: String,
}

impl Observer for Counters {
    fn observe(&self, results: &Results) {
        let Some(record) = results
            .dmarc
            .record
            .as_ref()
            .filter(|record| !record.report_to.is_empty())
        else {
            return;
        };
        let alignment = |is_strict: bool| if is_strict { "s" } else { "r" };
        let xml = [
            leaf("domain", &record.domain),
            leaf("adkim", alignment(record.is_dkim_strict)),
            leaf("aspf", alignment(record.is_spf_strict)),
            leaf("p", &record.policy.to_string()),
            leaf("sp", &record.subdomain_policy.to_string()),
            // RFC 9989 has `t=y` in place of `pct=0`.
            leaf("pct", if record.is_testing { "0" } else { "100" }),
        ];
        let published = Published {
            xml: xml.concat(),
            report_to: record
                .report_to
                .iter()
                .take(DESTINATIONS_MAX)
                .map(|to| cut(to))
                .collect(),
        };
        if let Ok(published) = serde_json::to_string(&published) {
            self.count(
                results.time,
                ReportKind::Dmarc,
                (&record.domain, published),
                &row(results),
            );
        }
    }
}

fn row(
    Results {
        client,
        spf,
        dkim,
        arc_sets,
        dmarc,
        ..
    }: &Results,
) -> Row {
    let verdict = |is_aligned: bool| if is_aligned { "pass" } else { "fail" };
    let mut evaluated = vec![
        leaf("disposition", &dmarc.applied.to_string()),
        leaf("dkim", verdict(dmarc.is_dkim_aligned)),
        leaf("spf", verdict(dmarc.is_spf_aligned)),
    ];
    if dmarc.applied != dmarc.requested && dmarc.requested != Policy::None {
        evaluated.push(reason(dmarc.overridden.as_ref(), arc_sets));
    }
    let signatures = dkim
        .iter()
        .filter(|each| !each.domain.is_empty() && each.verdict != Verdict::None);
    let signatures = signatures.take(SIGNATURES_MAX).map(|each| {
        let result = leaf("result", &each.verdict.to_string());
        element(
            "dkim",
            &[leaf("domain", &each.domain), leaf("selector", &each.selector), result],
        )
    });
    let spf = [
        leaf("domain", &spf.domain),
        leaf("scope", if spf.is_helo { "helo" } else { "mfrom" }),
        leaf("result", &spf.verdict.to_string()),
    ];
    let checks: Vec<String> = signatures.chain([element("spf", &spf)]).collect();
    let identifiers = element("identifiers", &[leaf("header_from", &dmarc.header_from)]);
    Row {
        source: leaf("source_ip", &client.to_canonical().to_string()),
        evaluated: element("policy_evaluated", &evaluated),
        results: [identifiers, element("auth_results", &checks)].concat(),
    }
}

/// Why a policy was not applied. Without an override, enforcement is off.
pub(crate) fn reason(overridden: Option<&Override>, sets: &[ArcSet]) -> String {
    let (kind, comment) = match overridden {
        Some(Override::Allowed) => ("trusted_forwarder", None),
        Some(Override::MailingList | Override::OwnPost) => ("mailing_list", None),
        Some(Override::TrustedSealer(_) | Override::UntrustedSealer) => ("local_policy", Some(arc_comment(sets))),
        other => ("local_policy", other.map(ToString::to_string)),
    };
    let comment = comment.map(|text| format!("<comment>{}</comment>\n", escape(&text)));
    element("reason", &[leaf("type", kind), comment.unwrap_or_default()])
}

/// RFC 8617 7.2.2.
fn arc_comment(sets: &[ArcSet]) -> String {
    let mut words = vec!["arc=pass".to_owned()];
    for (index, set) in sets.iter().enumerate().rev().take(SIGNATURES_MAX) {
        words.push(format!(
            "as[{0}].d={1} as[{0}].s={2}",
            index + 1,
            set.domain,
            set.selector
        ));
    }
    let client = sets.first().and_then(|set| set.client);
    words.extend(client.map(|client| format!("remote-ip[1]={client}")));
    words.join(" ")
}

pub(crate) fn write(heading: &Heading, published: &Published, rows: &Rows) -> String {
    let seconds = |millis: u64| (millis / 1000).to_string();
    let range = [
        leaf("begin", &seconds(heading.begin)),
        leaf("end", &seconds(heading.end)),
    ];
    let metadata = [
        leaf("org_name", heading.from.domain.as_str()),
        leaf("email", &heading.from.to_string()),
        leaf("report_id", &heading.id),
        element("date_range", &range),
    ];
    let mut children = vec![
        leaf("version", "1.0"),
        element("report_metadata", &metadata),
        element("policy_published", std::slice::from_ref(&published.xml)),
    ];
    children.extend(rows.parsed().map(|(row, count): (Row, u64)| {
        let counted = element("row", &[row.source, leaf("count", &count.to_string()), row.evaluated]);
        element("record", &[counted, row.results])
    }));
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n{}",
        element("feedback", &children)
    )
}

fn element(name: &str, children: &[String]) -> String {
    format!("<{name}>\n{}</{name}>\n", children.concat())
}

fn leaf(name: &str, text: &str) -> String {
    // XML 1.0 cannot hold control characters, even escaped.
    let text = cut(text).replace(|c: char| c.is_control() || c >= '\u{fffe}', "?");
    format!("<{name}>{}</{name}>\n", escape(&text))
}

/// Reads a report in one pass. Namespaces and unknown elements are ignored, and entities are never expanded.
pub(crate) fn parse(xml: &str) -> Result<Report, String> {
    let mut parser = Parser::default();
    let root = Reader::new(xml, OPTIONS).read_element(&mut |element, ancestors| {
        let path = ancestors.iter().chain([&*element]).skip(1).map(|it| it.name.as_str());
        parser.end(&Vec::from_iter(path), cut(&element.text));
        Ok(false)
    });
    match root {
        Ok(root) if root.name == "feedback" => parser.finish(),
        Ok(_) => Err("its XML is not a DMARC report".to_owned()),
        Err(error) => Err(cut(&format!("its XML cannot be read: {error}"))),
    }
}

#[derive(Default)]
struct Parser {
    summary: Summary,
    /// The values of the current `record`.
    record: BTreeMap<&'static str, String>,
}

impl Parser {
    /// Takes an element that has ended, by its path below `feedback`.
    fn end(&mut self, path: &[&str], text: String) {
        let millis = |text: &str| text.parse::<u64>().unwrap_or(0).saturating_mul(1000);
        let (summary, record) = (&mut self.summary, &mut self.record);
        let mut keep = |name: &'static str, text: String| drop(record.insert(name, text.to_ascii_lowercase()));
        match path {
            ["report_metadata", "org_name"] => summary.organization = text,
            ["report_metadata", "report_id"] => summary.report_id = text,
            ["report_metadata", "date_range", "begin"] => summary.begin = millis(&text),
            ["report_metadata", "date_range", "end"] => summary.end = millis(&text),
            ["policy_published", "domain"] => summary.domain = text,
            ["record", "row", "source_ip"] => keep("source", text),
            ["record", "row", "count"] => keep("count", text),
            ["record", "row", "policy_evaluated", "disposition"] => keep("disposition", text),
            ["record", "row", "policy_evaluated", "dkim"] => keep("dkim", text),
            ["record", "row", "policy_evaluated", "spf"] => keep("spf", text),
            ["record", "identifiers", "header_from"] => keep("from", text),
            ["record"] => self.end_record(),
            _ => {}
        }
    }

    fn end_record(&mut self) {
        let record = std::mem::take(&mut self.record);
        let value = |name: &str| record.get(name).map_or("", String::as_str);
        let Ok(count @ 1..) = value("count").parse::<u64>() else {
            return;
        };
        let (dkim, spf) = (value("dkim"), value("spf"));
        let passed = dkim == "pass" || spf == "pass";
        let total = match passed {
            true => &mut self.summary.passed,
            false => &mut self.summary.failed,
        };
        *total = total.saturating_add(count);
        let result = format!("dkim={dkim} spf={spf}");
        let detail = format!("from={} disposition={}", value("from"), value("disposition"));
        self.summary.add_row(passed, [value("source"), &result, &detail], count);
    }

    fn finish(self) -> Result<Report, String> {
        if self.summary.domain.is_empty() {
            return Err("its XML names no domain".to_owned());
        }
        Ok(self.summary.finish(ReportKind::Dmarc))
    }
}
