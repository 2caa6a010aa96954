//! `jaco.v1.Registries`: the logins of the cluster at image registries.

use std::sync::Arc;

use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode},
    model::{NamedFile, RegistryLogin, RegistryPath},
    pb::{self, registries_server},
};
use jaco_state::registry_login::{LoginSecret, id_of, logins};
use tonic::{Request, Response, Status};

use crate::{
    admission::{self, permit_unlimited},
    rpc::{Api, Membership, transport::gate::caller},
};

/// Stores, deletes and lists logins.
pub(crate) struct RegistryService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl registries_server::Registries for RegistryService {
    async fn login(
        &self,
        request: Request<pb::RegistryLoginRequest>,
    ) -> Result<Response<pb::RegistryLoginResponse>, Status> {
        let who = caller(&request)?;
        let pb::RegistryLoginRequest { registry, username, password, unchecked, request_id } =
            request.into_inner();
        let login = LoginSecret { username, password };
        let registry: RegistryPath = parse("registry", &registry).map_err(ApiError::from)?;
        let membership = self.0.membership()?;
        admission::permit_login(&who, &login)?;
        let username = &login.username;
        let password = &login.password;
        let checked =
            !unchecked && self.0.containers.check_login(&registry, username, password).await?;
        let state = membership.state.newest();
        let keyring = &membership.keyring;
        let command = admission::set_login(&state, &who, keyring, &registry, &login)?;
        let changed = command.is_some();
        if let Some(command) = command {
            membership.submit(&who, &request_id, command).await?;
        }
        let state = membership.state.newest();
        let stored = state.file(&id_of(&registry)).ok_or_else(|| {
            let message =
                format!("the credentials for {registry} were deleted by a concurrent request");
            ApiError::new(ErrorCode::Conflict, message)
        })?;
        let login = Some(describe_login(&membership, registry, stored));
        Ok(Response::new(pb::RegistryLoginResponse { login, changed, checked }))
    }

    async fn logout(
        &self,
        request: Request<pb::RegistryLogoutRequest>,
    ) -> Result<Response<pb::RegistryLogoutResponse>, Status> {
        let who = caller(&request)?;
        let message = request.into_inner();
        let registry = parse("registry", &message.registry).map_err(ApiError::from)?;
        let (membership, state) = self.0.state()?;
        let command = admission::delete_login(&state, &who, &registry)?;
        membership.submit(&who, &message.request_id, command).await?;
        Ok(Response::new(pb::RegistryLogoutResponse {}))
    }

    async fn list(
        &self,
        request: Request<pb::ListRegistryLoginsRequest>,
    ) -> Result<Response<pb::ListRegistryLoginsResponse>, Status> {
        permit_unlimited(&caller(&request)?)?;
        let (membership, state) = self.0.state()?;
        let logins =
            logins(&state).map(|(registry, file)| describe_login(&membership, registry, file));
        let mut logins: Vec<pb::RegistryLogin> = logins.collect();
        logins.sort_by(|a, b| a.registry.cmp(&b.registry));
        Ok(Response::new(pb::ListRegistryLoginsResponse { logins }))
    }
}

/// Describes a stored login without its password.
fn describe_login(
    membership: &Membership,
    registry: RegistryPath,
    file: &NamedFile,
) -> pb::RegistryLogin {
    let login = LoginSecret::open(&membership.keyring, file);
    let login = login.inspect_err(|error| tracing::warn!(%registry, %error, "cannot read a login"));
    let username = login.ok().map(|login| login.username.clone());
    RegistryLogin { registry, username, updated_at: file.updated_at }.into()
}
