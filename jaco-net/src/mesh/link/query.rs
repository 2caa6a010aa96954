//! Asks the kernel for interfaces, addresses and routes.
//!
//! The requests of `rtnetlink` fail if anything changes during a dump, or if one entry cannot be
//! decoded. Containers come and go all the time, and a foreign interface must not hide the others,
//! so these functions return what the kernel has listed.

use futures::StreamExt as _;
use rtnetlink::{
    Error,
    packet_core::{NLM_F_DUMP, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload},
    packet_route::{
        RouteNetlinkMessage, address::AddressMessage, link::LinkMessage, route::RouteMessage,
    },
    proto::NetlinkProtoError,
};

use super::Links;

impl Links {
    /// Returns the interface with the index, name or alternative name of `question`.
    pub(crate) async fn get_link(
        &self,
        question: LinkMessage,
    ) -> Result<Option<LinkMessage>, Error> {
        Ok(self.ask(RouteNetlinkMessage::GetLink(question), 0, pick_link).await?.pop())
    }

    pub(super) async fn dump_links(&self) -> Result<Vec<LinkMessage>, Error> {
        self.ask(RouteNetlinkMessage::GetLink(LinkMessage::default()), NLM_F_DUMP, pick_link).await
    }

    /// Lists the addresses of the interface in `question`, or of all if its index is zero.
    pub(crate) async fn dump_addresses(
        &self,
        question: AddressMessage,
    ) -> Result<Vec<AddressMessage>, Error> {
        let index = question.header.index;
        let pick = |answer| match answer {
            RouteNetlinkMessage::NewAddress(address) => Some(address),
            _ => None,
        };
        let mut all = self.ask(RouteNetlinkMessage::GetAddress(question), NLM_F_DUMP, pick).await?;
        // The kernel does not filter the addresses of every family.
        all.retain(|address| index == 0 || address.header.index == index);
        Ok(all)
    }

    pub(super) async fn dump_routes(
        &self,
        question: RouteMessage,
    ) -> Result<Vec<RouteMessage>, Error> {
        let pick = |answer| match answer {
            RouteNetlinkMessage::NewRoute(route) => Some(route),
            _ => None,
        };
        self.ask(RouteNetlinkMessage::GetRoute(question), NLM_F_DUMP, pick).await
    }

    /// Collects the answers to a request. Fails at an answer that `pick` does not accept.
    async fn ask<T>(
        &self,
        question: RouteNetlinkMessage,
        flags: u16,
        pick: fn(RouteNetlinkMessage) -> Option<T>,
    ) -> Result<Vec<T>, Error> {
        let mut request = NetlinkMessage::from(question);
        request.header.flags = NLM_F_REQUEST | flags;
        let mut answers = self.0.request(request)?;
        let mut all = Vec::new();
        while let Some(answer) = answers.next().await {
            match answer.map(|answer| answer.payload) {
                Ok(NetlinkPayload::InnerMessage(answer)) => {
                    all.push(pick(answer).ok_or(Error::RequestFailed)?);
                }
                // Its error may come from the last address family, after the others were listed.
                Ok(NetlinkPayload::Done(_)) => break,
                Ok(NetlinkPayload::Error(error)) => return Err(Error::NetlinkError(error)),
                Ok(_) => return Err(Error::RequestFailed),
                Err(Error::NetlinkProtoError(NetlinkProtoError::MalformedMessage {
                    error,
                    ..
                })) if flags & NLM_F_DUMP != 0 => {
                    tracing::warn!(%error, "skipping an rtnetlink entry that cannot be decoded");
                }
                Err(error) => return Err(error),
            }
        }
        Ok(all)
    }
}

fn pick_link(answer: RouteNetlinkMessage) -> Option<LinkMessage> {
    match answer {
        RouteNetlinkMessage::NewLink(link) => Some(link),
        _ => None,
    }
}
