//! Chooses the platform for which an image is built.

use std::collections::BTreeSet;

use jaco_model::model::runs_on;

use super::BuildProblem;
use super::arguments::ImageBuild;

/// Returns the platform of the service, or else that of the nodes. If `build.platforms` lists any, it must be one of these.
pub fn choose_platform<'a>(
    build: &'a ImageBuild,
    nodes: &'a BTreeSet<String>,
) -> Result<Option<&'a str>, BuildProblem> {
    let refused = |problem| BuildProblem { service: build.service.clone(), problem };
    if build.platform.is_none() && nodes.len() > 1 {
        let nodes = nodes.iter().map(String::as_str).collect::<Vec<_>>().join(" and ");
        return Err(refused(format!("the nodes are {nodes}, so the service needs `platform`")));
    }
    let Some(needed) = build.platform.as_ref().or(nodes.first()) else { return Ok(None) };
    if build.platforms.is_empty() || build.platforms.contains(needed) {
        return Ok(Some(needed));
    }
    // Nodes do not report variants, such as that of linux/arm/v7.
    let variant = build.platforms.iter().find(|listed| runs_on(listed, needed));
    let missing = || {
        let listed = build.platforms.join(", ");
        refused(format!(
            "it must run on {needed}: add that to `build.platforms`, which has {listed}"
        ))
    };
    variant.map(|variant| Some(variant.as_str())).ok_or_else(missing)
}

#[cfg(test)]
mod tests {
    use super::*;

    const AMD: &str = "linux/amd64";
    const ARM: &str = "linux/arm64";

    /// Returns the platform for a service with this `platform` and these `build.platforms`, or the text of the error.
    fn choose(service: Option<&str>, listed: &[&str], nodes: &[&str]) -> Result<String, String> {
        let build = ImageBuild {
            service: "web".to_owned(),
            name: "shop-web".to_owned(),
            platform: service.map(str::to_owned),
            platforms: listed.iter().map(ToString::to_string).collect(),
            arguments: Vec::new(),
            dockerfile: None,
            secret_variables: Vec::new(),
        };
        let nodes = nodes.iter().map(ToString::to_string).collect();
        let chosen = choose_platform(&build, &nodes).map_err(|error| error.to_string())?;
        Ok(chosen.unwrap_or_default().to_owned())
    }

    #[test]
    fn an_image_is_for_the_platform_of_the_nodes_unless_they_differ() {
        assert_eq!(choose(None, &[], &[ARM]).unwrap(), ARM);
        assert!(choose(None, &[], &[AMD, ARM]).unwrap_err().contains("needs `platform`"));
        assert_eq!(choose(Some(AMD), &[], &[AMD, ARM]).unwrap(), AMD);
        assert_eq!(choose(None, &[], &[]).unwrap(), "");
    }

    #[test]
    fn only_the_needed_one_of_the_listed_platforms_is_built() {
        assert_eq!(choose(None, &[AMD, ARM], &[ARM]).unwrap(), ARM);
        assert_eq!(choose(None, &[AMD, "linux/arm/v7"], &["linux/arm"]).unwrap(), "linux/arm/v7");
        let variants = ["linux/arm/v6", "linux/arm/v7"];
        assert_eq!(choose(Some(variants[1]), &variants, &["linux/arm"]).unwrap(), variants[1]);
    }

    #[test]
    fn a_platform_that_is_not_listed_is_refused() {
        for error in [choose(None, &[AMD], &[ARM]), choose(Some(ARM), &[AMD], &[AMD, ARM])] {
            let error = error.unwrap_err();
            let expected =
                "run on linux/arm64: add that to `build.platforms`, which has linux/amd64";
            assert!(error.contains(expected), "{error}");
        }
    }
}
