//! TLS reports (RFC 8460 4): counting sessions, and writing and reading the JSON.

use std::collections::BTreeMap;

use admin_types::reports::{Report, ReportKind};
use admin_types::values::{format_time, parse_time};
use core_types::UnixMillis;
use relay::policy::SessionResult;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::Counters;
use crate::counters::Rows;
use crate::message::Heading;
use crate::summary::{Summary, cut};

/// The sessions that ended alike.
#[derive(Serialize, Deserialize)]
struct Row {
    policy_type: String,
    policy: Vec<String>,
    /// For DANE, where each server has a policy of its own.
    policy_host: Option<String>,
    /// Without its count.
    failure: Option<FailureDetail>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Document {
    organization_name: Option<String>,
    report_id: Option<String>,
    date_range: DateRange,
    policies: Vec<PolicyResults>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct DateRange {
    start_datetime: String,
    end_datetime: String,
}

// Each element of a list has a required field, so that a list of `{}` cannot fill the memory.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct PolicyResults {
    policy: PolicyName,
    summary: Totals,
    failure_details: Option<Vec<FailureDetail>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct PolicyName {
    policy_type: String,
    policy_domain: Option<String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
struct Totals {
    total_successful_session_count: u64,
    total_failure_session_count: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct FailureDetail {
    result_type: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    receiving_mx_hostname: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    receiving_ip: Option<String>,
    failed_session_count: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    failure_reason_code: Option<String>,
}

impl Counters {
    /// Counts an outbound session.
    pub fn count_session(&self, result: &SessionResult, now: UnixMillis) {
        let failure = result.failure.as_ref().map(|failure| FailureDetail {
            result_type: failure.kind.as_str().to_owned(),
            receiving_mx_hostname: Some(result.host.clone()),
            receiving_ip: result.address.map(|address| address.to_string()),
            failed_session_count: 0,
            failure_reason_code: Some(cut(&failure.detail)),
        });
        let row = Row {
            policy_type: result.policy_type.to_owned(),
            policy: result.policy.clone(),
            policy_host: (result.policy_type == "tlsa").then(|| result.host.clone()),
            failure,
        };
        self.count(now, ReportKind::Tls, (result.domain.as_str(), String::new()), &row);
    }
}

pub(crate) fn write(heading: &Heading, rows: &Rows) -> String {
    let mut policies = BTreeMap::<_, (Totals, Vec<FailureDetail>)>::new();
    for (row, count) in rows.parsed::<Row>() {
        let (totals, details) = policies
            .entry((row.policy_type, row.policy, row.policy_host))
            .or_default();
        match row.failure {
            None => totals.total_successful_session_count += count,
            Some(mut detail) => {
                totals.total_failure_session_count += count;
                detail.failed_session_count = count;
                details.push(detail);
            }
        }
    }
    let policies = policies.into_iter().map(|((kind, lines, host), (totals, details))| {
        let patterns = lines.iter().filter_map(|line| line.strip_prefix("mx: "));
        let hosts: Vec<&str> = patterns.chain(host.as_deref()).collect();
        json!({
            "policy": {"policy-type": kind, "policy-string": lines, "policy-domain": heading.domain, "mx-host": hosts},
            "summary": totals,
            "failure-details": details,
        })
    });
    let time = |millis: u64| format_time(millis).replace(" UTC", "Z").replace(' ', "T");
    let report = json!({
        "organization-name": heading.from.domain.as_str(),
        "date-range": {"start-datetime": time(heading.begin), "end-datetime": time(heading.end)},
        "contact-info": heading.from.to_string(),
        "report-id": heading.report_id(),
        "policies": policies.collect::<Vec<Value>>(),
    });
    report.to_string()
}

pub(crate) fn parse(json: &str) -> Result<Report, String> {
    let malformed = |error: serde_json::Error| cut(&format!("its JSON is not a TLS report: {error}"));
    let document: Document = serde_json::from_str(json).map_err(malformed)?;
    let mut summary = Summary::default();
    summary.organization = document.organization_name.unwrap_or_default();
    summary.report_id = document.report_id.unwrap_or_default();
    summary.begin = parse_time(&cut(&document.date_range.start_datetime), 0).unwrap_or(0);
    summary.end = parse_time(&cut(&document.date_range.end_datetime), 0).unwrap_or(0);
    for results in document.policies {
        if summary.domain.is_empty() {
            summary.domain = results.policy.policy_domain.unwrap_or_default();
        }
        let policy = format!("policy={}", cut(&results.policy.policy_type));
        let passed = results.summary.total_successful_session_count;
        summary.passed = summary.passed.saturating_add(passed);
        summary.failed = summary
            .failed
            .saturating_add(results.summary.total_failure_session_count);
        if passed > 0 {
            summary.add_row(true, ["", "success", &policy], passed);
        }
        for failure in results.failure_details.unwrap_or_default() {
            let host = failure
                .receiving_mx_hostname
                .or(failure.receiving_ip)
                .unwrap_or_default();
            let detail = format!("{policy} {}", failure.failure_reason_code.unwrap_or_default());
            summary.add_row(
                false,
                [&host, &failure.result_type, &detail],
                failure.failed_session_count,
            );
        }
    }
    Ok(summary.finish(ReportKind::Tls))
}
