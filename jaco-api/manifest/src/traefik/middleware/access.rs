//! Translates passwords, lists of addresses, and limits.

use std::{collections::BTreeSet, net::IpAddr};

use ipnet::IpNet;
use jaco_model::model::PasswordScheme;
use serde_json::{Map, json};

use super::{MiddlewareChain, RemainingOptions};
use crate::traefik::options::{Refusal, is_true, translate_duration};

impl MiddlewareChain<'_, '_> {
    pub(super) fn add_basic_auth(
        &mut self,
        options: &mut RemainingOptions<'_>,
    ) -> Result<(), Refusal> {
        let mut users = Map::new();
        for user in options.take_complete("basicauth.users")? {
            let valid =
                user.split_once(':').filter(|(_, hash)| PasswordScheme::from_hash(hash).is_some());
            let (name, hash) = valid.ok_or(if user.contains("{{") {
                "has a template, which JACO does not evaluate; write the users themselves"
            } else {
                "has a user without a valid hash; a compose file needs `$$` for each `$`"
            })?;
            users.insert(name.to_owned(), hash.into());
        }
        self.entry.set_once("basic_auth", users.into())?;

        if options.take("basicauth.removeheader").is_some_and(is_true) {
            self.entry.remove("forward_password");
        } else {
            self.entry.keys["forward_password"] = true.into();
        }
        Ok(())
    }

    /// `list` is the type of the middleware, which has two names.
    pub(super) fn add_address_list(
        &mut self,
        list: &str,
        options: &mut RemainingOptions<'_>,
    ) -> Result<(), Refusal> {
        // Unlike jaco.yaml, Traefik accepts repetitions and host bits.
        let mut seen = BTreeSet::new();
        let mut ranges = Vec::new();
        for written in options.take_complete(&format!("{list}.sourcerange"))? {
            let parsed = written.parse::<IpNet>().ok();
            let parsed = parsed.or_else(|| Some(written.parse::<IpAddr>().ok()?.into()));
            let range = parsed.map_or(written.to_owned(), |range| range.trunc().to_string());
            if seen.insert(range.clone()) {
                ranges.push(range);
            }
        }
        Ok(self.entry.set_once("allow", ranges.into())?)
    }

    pub(super) fn add_rate_limit(
        &mut self,
        options: &mut RemainingOptions<'_>,
    ) -> Result<(), Refusal> {
        // Without an average, or with 0, Traefik has no limit.
        let requests = options.take("ratelimit.average").unwrap_or("0");
        if requests == "0" {
            return Ok(());
        }

        let per = options.take("ratelimit.period").map(translate_duration);
        let burst = options.take("ratelimit.burst").filter(|burst| *burst != "0").unwrap_or("1");
        let rate = json!({"requests": requests, "per": per, "burst": burst});
        Ok(self.entry.set_once("rate_limit", rate)?)
    }

    pub(super) fn add_body_limit(
        &mut self,
        options: &mut RemainingOptions<'_>,
    ) -> Result<(), Refusal> {
        match options.take("buffering.maxrequestbodybytes") {
            None | Some("0") => Ok(()),
            Some(bytes) => Ok(self.entry.set_once("max_body", bytes.into())?),
        }
    }
}
