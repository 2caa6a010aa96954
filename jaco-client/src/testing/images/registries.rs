//! Logins at registries of the fake cluster. It asks no registry.

use jaco_model::{error::ErrorCode, pb::*};
use tonic::Request;

use crate::testing::{
    FakeCluster,
    services::{Answer, not_found},
};

fn shown(request: &RegistryLoginRequest) -> RegistryLogin {
    let registry = request.registry.clone();
    let username = Some(request.username.clone());
    RegistryLogin { registry, username, updated_at: 0 }
}

#[tonic::async_trait]
impl registries_server::Registries for FakeCluster {
    async fn login(&self, r: Request<RegistryLoginRequest>) -> Answer<RegistryLoginResponse> {
        let request = r.get_ref().clone();
        let call = format!("log in to {} as {}", request.registry, request.username);
        self.answer(&r, call, |t| {
            let login = Some(shown(&request));
            let checked = !request.unchecked;
            let former = t.registry_logins.insert(request.registry.clone(), request.clone());
            let changed = former.is_none_or(|former| former.password != request.password);
            Ok(RegistryLoginResponse { login, changed, checked })
        })
    }
    async fn logout(&self, r: Request<RegistryLogoutRequest>) -> Answer<RegistryLogoutResponse> {
        let registry = r.get_ref().registry.clone();
        self.answer(&r, format!("log out of {registry}"), |t| {
            let missing =
                || not_found(ErrorCode::RegistryLoginNotFound, &format!("login at {registry}"));
            t.registry_logins.remove(&registry).ok_or_else(missing)?;
            Ok(RegistryLogoutResponse {})
        })
    }
    async fn list(
        &self,
        r: Request<ListRegistryLoginsRequest>,
    ) -> Answer<ListRegistryLoginsResponse> {
        self.answer(&r, "registry logins".to_owned(), |t| {
            let logins = t.registry_logins.values().map(shown).collect();
            Ok(ListRegistryLoginsResponse { logins })
        })
    }
}
