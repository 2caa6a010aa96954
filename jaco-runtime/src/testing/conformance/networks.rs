//! Networks and their containers.

use super::engine_test::{BrokenRule, EngineTest, check, is_conflict};
use crate::container::{Capability, NetworkJoin, NetworkRequest, RuntimeError};

pub(super) async fn networks(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let engine = test.engine;
    let labels = test.labels();
    let name = test.create_network("net").await?;
    let found = test.ask("list networks", engine.networks(&labels)).await?;
    let should = "list the only network with these labels";
    let [network] = &found[..] else { return check(false, should, &found) };
    check(network.name == name, should, &found)?;
    let again = NetworkRequest { name: name.clone(), ..NetworkRequest::default() };
    let should = "return `Conflict` if the name of a network is in use";
    test.refuse(should, engine.create_network(&again), is_conflict).await?;

    let names = [name, test.create_network("second").await?];
    let mut request = test.request("member", "sleep 1000");
    let join = |network: &String| NetworkJoin {
        network: network.clone(),
        aliases: vec!["member".to_owned()],
        ..NetworkJoin::default()
    };
    request.networks = names.iter().map(join).collect();
    let member = test.run(&request).await?;
    if test.has(Capability::Addresses) {
        let seen = test.inspect(&member).await?;
        let has_all = names.iter().all(|name| seen.addresses.contains_key(name));
        check(has_all, "return the address of a container in each of its networks", &seen)?;
    }
    let should = "return `Conflict` if a network with a container is to be removed";
    test.refuse(should, engine.remove_network(&network.id), is_conflict).await?;
    let same = NetworkRequest { labels, ..again };
    let should = "return `Conflict` if a network with a running container is to be replaced";
    test.refuse(should, engine.replace_network(&network.id, &same), is_conflict).await?;
    test.remove(&member).await?;
    test.ask("replace a network", engine.replace_network(&network.id, &same)).await?;
    test.remove_networks().await?;
    let should = "return `NotFound` if a missing network is to be removed";
    test.refuse(should, engine.remove_network(&network.id), RuntimeError::is_not_found).await
}
