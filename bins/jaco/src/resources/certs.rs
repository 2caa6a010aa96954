//! Prints certificates: `jaco get certs`, `jaco cert list`, and the tables of other commands.

use jaco_client::Client;
use jaco_model::model::{CertificatePhase, CertificateSummary, Timestamp};

use crate::{
    error::Error,
    output::{
        Output,
        style::{span, upper},
        table::{Field, Table},
    },
};

/// Prints all certificates.
///
/// # Errors
/// When no node answers.
pub(crate) async fn run(client: &Client, out: &mut Output) -> Result<(), Error> {
    let certs = client.certs(None).await?;
    out.result(&certs, |out| {
        let table = table(&certs, out.now()).render(out);
        out.text(&table)
    })
}

/// Builds the table of certificates. Each certificate that is missing or about to expire has a reason.
pub(crate) fn table<'a>(
    rows: impl IntoIterator<Item = &'a CertificateSummary>,
    now: Timestamp,
) -> Table {
    let mut table =
        Table::new(&["DOMAIN", "PHASE", "SOURCE", "EXPIRES", "NEXT", "DEPLOYMENTS", "REASON"])
            .with_optional(&["DEPLOYMENTS", "SOURCE", "NEXT"]);
    for c in rows {
        let deployments: Vec<_> = c.deployments.iter().map(ToString::to_string).collect();
        table.row([
            c.domain.as_str().into(),
            Field::state(upper(&c.phase)),
            c.certificate.as_ref().map(|c| upper(&c.source)).unwrap_or_default().into(),
            c.certificate.as_ref().map(|c| c.not_after.to_string()).unwrap_or_default().into(),
            format_next_attempt(c, now).into(),
            deployments.join(",").into(),
            reason(c, now).into(),
        ]);
    }
    table
}

/// Returns the time until the next attempt or renewal.
fn format_next_attempt(c: &CertificateSummary, now: Timestamp) -> String {
    match c.next_at {
        None => String::new(),
        Some(at) if at <= now => "now".to_owned(),
        Some(at) => format!("in {}", span(at.since(now))),
    }
}

/// Returns the reason why a certificate is missing, has failed or has expired.
#[must_use]
pub(crate) fn reason(c: &CertificateSummary, now: Timestamp) -> String {
    let over = c.certificate.as_ref().is_some_and(|served| served.not_after <= now);
    match (&c.reason, c.phase) {
        (Some(reason), _) => reason.clone(),
        (None, CertificatePhase::Imported) if over => {
            format!("expired: import a new one with `jaco cert import {}`", c.domain)
        }
        (None, _) if over => "expired".to_owned(),
        (None, _) => String::new(),
    }
}
