//! Parses `--allow`, and asks a person about the hazards of a command.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use jaco_client::{ApiError, Applied, Client, ErrorCode, Hazard, ResolvedManifest};

use crate::{error::Error, output::Output};

/// Returns the parser for the name of a hazard. It lists the names for help and completion.
pub(crate) fn parser() -> impl TypedValueParser<Value = Hazard> {
    let names = Hazard::ALL.iter().map(|hazard| hazard.as_str());
    PossibleValuesParser::new(names).try_map(|name| name.parse::<Hazard>())
}

/// Formats the option that allows these hazards.
pub(crate) fn format_option(hazards: &[Hazard]) -> String {
    let names: Vec<_> = hazards.iter().map(|hazard| hazard.as_str()).collect();
    format!("--allow {}", names.join(","))
}

/// The `--allow` of commands other than an apply.
#[derive(Debug, Default, clap::Args)]
pub struct AllowFlag {
    /// Accept a hazard that puts data at risk. The error message names it.
    #[arg(
        long,
        value_name = "HAZARD",
        value_delimiter = ',',
        ignore_case = true,
        hide_possible_values = true,
        value_parser = parser()
    )]
    pub allow: Vec<Hazard>,
}

impl AllowFlag {
    /// Sends a request with the allowed hazards. If the cluster refuses it because of others, and
    /// a person agrees to them, sends it again.
    ///
    /// # Errors
    /// Any refusal by the cluster; `confirmation_required` if nobody can be asked or the person
    /// declines.
    pub(crate) async fn send_or_ask<T, F: Future<Output = Result<T, jaco_client::Error>>>(
        &self,
        out: &mut Output,
        send: impl Fn(Vec<Hazard>) -> F,
    ) -> Result<T, Error> {
        let mut allowed = self.allow.clone();
        loop {
            let error = match send(allowed.clone()).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };

            let mut hazards = error.hazards();
            hazards.retain(|hazard| !allowed.contains(hazard));
            let refusal = match error {
                jaco_client::Error::Api(refusal) if !hazards.is_empty() && out.can_ask() => refusal,
                other => return Err(other.into()),
            };

            out.warn(&refusal.message);
            if let Some(hint) = refusal.hint() {
                out.hint(hint);
            }
            if !out.confirm("Continue anyway?") {
                let declined =
                    ApiError::new(ErrorCode::ConfirmationRequired, "nothing was changed");
                return Err(Error::Client(declined.into()));
            }
            allowed.extend(hazards);
        }
    }
}

/// Applies a manifest. If the cluster refuses it because of hazards and a person agrees to them,
/// sends it again with these hazards allowed. The manifest is not read again, so the person agrees
/// to exactly what is applied. Also returns the hazards that the person has confirmed.
///
/// # Errors
/// Any refusal by the cluster; `confirmation_required` if nobody can be asked or the person
/// declines.
pub(crate) async fn deploy_or_ask(
    mut manifest: ResolvedManifest,
    client: &Client,
    out: &mut Output,
) -> Result<(Applied, Vec<Hazard>), Error> {
    let mut confirmed = Vec::new();
    loop {
        let error = match manifest.clone().deploy(client).await {
            Ok(applied) => return Ok((applied.into_inner(), confirmed)),
            Err(error) => error,
        };

        let hazards = error.hazards();
        let has_new_hazard = hazards.iter().any(|hazard| !confirmed.contains(hazard));
        let refusal = match error {
            jaco_client::Error::Api(refusal) if has_new_hazard && out.can_ask() => refusal,
            other => return Err(other.into()),
        };

        out.warn(&format!("this apply is hazardous: {}", refusal.message));
        if let Some(hint) = refusal.hint() {
            out.hint(hint);
        }
        let deployment = manifest.deployment();
        if !out.confirm(&format!("Apply {deployment} anyway?")) {
            let hint = format!("to apply it anyway, pass `{}`", format_option(&hazards));
            let message = format!("deployment {deployment} was not changed");
            let declined = ApiError::new(ErrorCode::ConfirmationRequired, message);
            return Err(Error::Client(declined.with("hint", hint).into()));
        }

        for hazard in hazards {
            manifest.allow(hazard);
            confirmed.push(hazard);
        }
    }
}
