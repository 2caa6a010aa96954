//! Applies the profiles in the variable `COMPOSE_PROFILES`.

use super::ProjectVariables;
use crate::{
    interpolate::Variables as _,
    yaml::{Value, YamlNode},
};

/// Removes `profiles` from services with an active profile, so that they are deployed like services without one.
pub(super) fn activate(model: &mut YamlNode, known: &ProjectVariables) {
    let Some(Value::Map(services)) = model.get_mut("services").map(|n| &mut n.value) else {
        return;
    };
    for service in services {
        if is_active(&service.value, Some(known)) {
            service.value.take("profiles");
        }
    }
}

/// Enables a service for a one-off task, which neither waits for other services nor publishes ports.
pub(crate) fn enable_for_task(model: &mut YamlNode, name: &str) {
    let service = model.get_mut("services").and_then(|services| services.get_mut(name));
    if let Some(service) = service
        && service.take("profiles").is_some()
    {
        service.take("depends_on");
        service.take("ports");
    }
}

/// Removes the services without an active profile.
pub(super) fn remove_inactive(model: &mut YamlNode, known: Option<&ProjectVariables>) {
    if let Some(Value::Map(services)) = model.get_mut("services").map(|n| &mut n.value) {
        services.retain(|service| is_active(&service.value, known));
    }
}

/// Returns true if a service has no profiles or an active one.
pub(super) fn is_active(service: &YamlNode, known: Option<&ProjectVariables>) -> bool {
    let Some(Value::List(profiles)) = service.get("profiles").map(|n| &n.value) else {
        return true;
    };
    let active = known.and_then(|known| known.value("COMPOSE_PROFILES")).unwrap_or_default();
    let mut active = active.split(',').map(str::trim);
    let named = |active: &str| profiles.iter().any(|profile| profile.as_text() == Some(active));
    profiles.is_empty() || active.any(|active| active == "*" || named(active))
}
