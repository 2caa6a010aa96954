//! Makes one attempt to obtain a domain's certificate, from its present row to the next one.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use jaco_ingress::{
    Certificate,
    acme::{
        AcmeClient, Obtained, OrderRequest,
        phase::{
            IssuanceFacts, IssuanceFailure, IssuanceFailureKind, IssuanceOutcome,
            step_with_extra_time,
        },
    },
};
use jaco_model::{
    model::{
        CertificateSource, CertificateValidity, ChallengeKind, Domain, IssuanceAttempt,
        IssuanceProgress, StoredCertificate,
    },
    sync::LockExt as _,
};
use jaco_state::{
    command::AdvanceIssuance,
    state::{Issuance, State},
};

use super::{
    IssuerContext,
    certificate::{is_from_other_ca, name_directory, seal_certificate},
    local,
    recorder::Recorder,
};

/// Delay before the result of an attempt is written again after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Makes the attempt of a domain's row and writes its result. An attempt that exceeds the deadline of the row ends
/// without a result: the row defines what follows.
pub(in crate::control) async fn run_attempt(context: IssuerContext, domain: Domain, number: u32) {
    let Some(present) = context.row(&domain, number) else { return };
    let Some(attempt) = present.row.phase.attempt() else { return };
    tracing::info!(%domain, attempt = attempt.as_str(), number, "requesting a certificate");
    let time_left = present.row.deadline.since(context.clock.now());
    let deadline = context.clock.sleep(time_left);
    let ended = tokio::select! {
        ended = context.obtain(&domain, &present.row, attempt) => ended,
        () = deadline => return,
    };
    match &ended {
        Ok(obtained) => {
            tracing::info!(
                %domain,
                until = %obtained.validity.not_after,
                "a certificate was obtained"
            );
        }
        Err(failure) => {
            tracing::warn!(%domain, reason = failure.reason, "cannot obtain a certificate");
        }
    }
    context.record_result(&domain, number, attempt, ended).await;
}

impl IssuerContext {
    async fn obtain(
        &self,
        domain: &Domain,
        row: &IssuanceProgress,
        attempt: IssuanceAttempt,
    ) -> Result<Obtained, IssuanceFailure> {
        let settings = self.issuer.settings();
        let directory = settings.directory_of(attempt);
        let directory = directory.ok_or_else(|| local("no staging CA is configured".to_owned()))?;
        let challenge = self.issuer.choose_challenge(domain, row.failures)?;
        let client = self.issuer.client(directory).map_err(|error| error.failure())?;
        let recorder = Recorder {
            context: self,
            domain,
            attempt: row.attempt,
            directory,
            doubt: Mutex::default(),
        };
        let mut result = self.order(&client, &recorder, row, challenge, attempt).await;

        // The CA only says that it has found no record.
        if let Err(failure) = &mut result
            && failure.kind == IssuanceFailureKind::Refused
            && let Some(doubt) = recorder.doubt.lock_anyway().take()
        {
            failure.reason = format!("{}; {doubt}", failure.reason);
        }
        result
    }

    async fn order(
        &self,
        client: &AcmeClient,
        recorder: &Recorder<'_>,
        row: &IssuanceProgress,
        challenge: ChallengeKind,
        attempt: IssuanceAttempt,
    ) -> Result<Obtained, IssuanceFailure> {
        let domain = recorder.domain;
        let unreadable = || IssuanceFailure {
            // An order is useless without its key.
            kind: IssuanceFailureKind::Refused,
            reason: "the key of the order cannot be decrypted".to_owned(),
            retry_after: None,
        };
        let resume = row
            .order
            .as_ref()
            .map(|o| recorder.open_order(o).ok_or_else(unreadable))
            .transpose()?;
        let state = self.state.newest();
        let replaced = self.issuer.present_certificate(&state, domain);
        let replaced = replaced.filter(|_| attempt == IssuanceAttempt::Renewing);
        let replaces = replaced.map(|certificate| &*certificate.chain);
        let request = OrderRequest { domain, challenge, replaces, resume };
        let account = self.account(client, None).await?;
        let obtained = match client.obtain(&account, request.clone(), recorder).await {
            // An order belongs to the account that placed it, so it cannot be continued with another one.
            Err(error) if error.account_is_gone() && request.resume.is_none() => {
                let account = self.account(client, Some(&account)).await?;
                client.obtain(&account, request, recorder).await
            }
            obtained => obtained,
        };
        obtained.map_err(|error| error.failure())
    }

    /// Writes the result of an attempt, unless the attempt is over already.
    async fn record_result(
        &self,
        domain: &Domain,
        number: u32,
        attempt: IssuanceAttempt,
        ended: Result<Obtained, IssuanceFailure>,
    ) {
        let (outcome, certificate) = match ended {
            Ok(Obtained { certificate, validity }) => {
                (IssuanceOutcome::Obtained(validity), Some(certificate))
            }
            Err(failure) => (IssuanceOutcome::Failed(failure), None),
        };
        let certificate = certificate.filter(|_| attempt != IssuanceAttempt::Staging);
        let certificate = certificate.map(|c| name_directory(c, &self.issuer.options.directory));
        while let Some(present) = self.row(domain, number) {
            let next = self.next_row(&present, number, &outcome, certificate.as_ref());
            match next {
                Some(next) => match self.advance(next).await {
                    Ok(true) => return,
                    Ok(false) => {}
                    Err(error) => {
                        tracing::warn!(%domain, %error, "cannot store the result of an attempt");
                        self.clock.sleep(RETRY_DELAY).await;
                    }
                },
                None => return,
            }
        }
    }

    fn next_row(
        &self,
        present: &Issuance,
        number: u32,
        outcome: &IssuanceOutcome,
        certificate: Option<&Certificate>,
    ) -> Option<AdvanceIssuance> {
        let domain = &present.domain;
        let now = self.clock.now();
        let state = self.state.newest();
        let facts = IssuanceFacts {
            now,
            certificate: self.issuer.present_certificate(&state, domain).map(|c| validity(c)),
            window: None,
            outcome: Some((number, outcome)),
        };
        let row = step_with_extra_time(
            &present.row,
            domain,
            &self.issuer.settings(),
            &facts,
            self.issuer.extra_time(),
        )
        .row;
        let issuance = Issuance { row, ..present.clone() };
        let certificate = match certificate {
            Some(certificate) => Some(self.issuer.stored(domain, certificate, now)?),
            None => None,
        };
        Some(AdvanceIssuance { issuance, certificate })
    }
}

impl super::Issuer {
    /// Returns the certificate that is served for a domain, unless it comes from another CA.
    pub(super) fn present_certificate<'a>(
        &self,
        state: &'a State,
        domain: &Domain,
    ) -> Option<&'a Arc<StoredCertificate>> {
        let found = state.certificates().find(domain);
        found.filter(|certificate| !is_from_other_ca(certificate, &self.options.directory))
    }

    /// Converts a certificate of a CA for the state. Returns `None` when it can no longer be served.
    pub(in crate::control) fn stored(
        &self,
        domain: &Domain,
        certificate: &Certificate,
        now: jaco_model::model::Timestamp,
    ) -> Option<StoredCertificate> {
        let made =
            seal_certificate(domain, certificate, CertificateSource::Acme, &self.keyring, now);
        made.inspect_err(|error| tracing::warn!(%domain, %error, "a certificate cannot be served"))
            .ok()
    }
}

/// Returns the validity of a stored certificate.
pub(super) fn validity(certificate: &StoredCertificate) -> CertificateValidity {
    let StoredCertificate { not_before, not_after, .. } = *certificate;
    CertificateValidity { not_before, not_after }
}
