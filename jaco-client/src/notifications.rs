//! Manages the targets of notifications.

use jaco_model::{
    model::{NotificationChannel, NotificationFilter, NotificationTarget},
    pb::{self, notifications_client::NotificationsClient},
};

use crate::{Client, Error, call::request_id, retry::Idempotent};

fn select(name: &str) -> pb::NotificationTargetRequest {
    pb::NotificationTargetRequest { name: name.to_owned(), request_id: request_id() }
}

/// # Notifications
///
/// These calls need an administrator without a limit.
impl Client {
    /// Adds a target, or replaces the one with this name.
    ///
    /// # Errors
    /// `validation_failed` if the name or the channel is invalid; `version_mismatch` if it has a
    /// filter and a node is older than 0.1.3.
    pub async fn add_notification_target(
        &self,
        name: &str,
        channel: NotificationChannel,
    ) -> Result<(), Error> {
        let NotificationChannel { kind, url, secret, sender, recipients, filter, .. } = channel;
        if filter != NotificationFilter::default() {
            self.refuse_old_cluster("the target would get the problems of all deployments").await?;
        }

        let request = pb::AddNotificationTargetRequest {
            name: name.to_owned(),
            kind: kind.to_string(),
            url,
            secret,
            sender,
            recipients,
            filter: Some(filter.into()),
        };
        self.call(Idempotent::Yes, &request, |c, r| async move {
            NotificationsClient::new(c).add(r).await
        })
        .await?;
        Ok(())
    }

    /// Lists the targets.
    ///
    /// # Errors
    /// `permission_denied`.
    pub async fn notification_targets(&self) -> Result<Vec<NotificationTarget>, Error> {
        let response =
            self.call(Idempotent::Yes, &pb::ListNotificationTargetsRequest {}, |c, r| async move {
                NotificationsClient::new(c).list(r).await
            });
        Ok(response.await?.targets.into_iter().map(Into::into).collect())
    }

    /// Sends a test message from the node that this client uses.
    ///
    /// # Errors
    /// `peer_unreachable` if the target does not accept it.
    pub async fn test_notification_target(&self, name: &str) -> Result<(), Error> {
        self.call_once(
            select(name),
            |c, r| async move { NotificationsClient::new(c).test(r).await },
        )
        .await?;
        Ok(())
    }

    /// Removes a target with its undelivered messages.
    ///
    /// # Errors
    /// `validation_failed` with the subcode `notification_target_not_found`.
    pub async fn remove_notification_target(&self, name: &str) -> Result<(), Error> {
        self.call(Idempotent::Yes, &select(name), |c, r| async move {
            NotificationsClient::new(c).remove(r).await
        })
        .await?;
        Ok(())
    }
}
