//! Reads the configuration again while the daemon runs, and applies what can change without a restart.

use std::path::PathBuf;

use crate::{
    config::{self, Config},
    logging::LogLevelHandle,
    systemd,
};

/// The configuration of the running daemon, and where it came from.
pub(crate) struct Reload {
    pub(crate) started: Config,
    pub(crate) path: PathBuf,
    pub(crate) is_explicit: bool,
}

impl Reload {
    /// Reads the file again. Only `log_level` and `access_log` change. The log names the other keys that differ.
    pub(crate) fn run(&self, logging: &LogLevelHandle, has_started: bool) {
        // Until the daemon is ready, the service manager would take the end of the reload for that of the start.
        if has_started {
            systemd::reloading();
        }
        self.apply(logging);
        if has_started {
            systemd::ready("serving");
        }
    }

    fn apply(&self, logging: &LogLevelHandle) {
        let config = match config::load(&self.path, self.is_explicit) {
            Ok(config) => config,
            Err(error) => {
                let cause = std::error::Error::source(&error).map(ToString::to_string);
                tracing::error!(%error, cause,
                    "cannot reload the configuration; the old one stays in use");
                return;
            }
        };
        logging.reconfigure(&config);
        tracing::info!(log_level = config.log_level.as_str(), "reloaded the configuration");
        let waiting = keys_that_need_a_restart(&self.started, &config);
        if !waiting.is_empty() {
            let keys = waiting.join(", ");
            tracing::warn!(
                keys,
                "these keys have changed, which needs a restart of jacod; \
                 the old values stay in use"
            );
        }
    }
}

/// Returns the keys whose new value takes effect only after a restart.
fn keys_that_need_a_restart(old: &Config, new: &Config) -> Vec<&'static str> {
    // Lists all fields, so that a new one is not forgotten here.
    let Config {
        data_dir,
        node_name,
        listen_addr,
        cluster_addr,
        advertise_addr,
        peers,
        unix_socket,
        socket_group,
        engine_socket,
        files_dir,
        container_log_limit,
        wg_port,
        mesh,
        forwarders,
        forwarder_timeout,
        dns_listen,
        http_addr,
        https_addr,
        https_port,
        acme,
        trusted_proxies,
        public_addrs,
        floating_address_hook,
        repair,
        metrics_addr,
        dashboard_addr,
        dashboard_domain,
        dashboard_terminal,
        log_archive_size,
        build_memory,
        build_timeout,
        address_pools,
        log_level: _,
        access_log: _,
        log_format,
    } = new;
    let dns_differs = *forwarders != old.forwarders
        || *forwarder_timeout != old.forwarder_timeout
        || *dns_listen != old.dns_listen;
    let keys = [
        ("data_dir", *data_dir != old.data_dir),
        ("node_name", *node_name != old.node_name),
        ("listen_addr", *listen_addr != old.listen_addr),
        ("cluster_addr", *cluster_addr != old.cluster_addr),
        ("advertise_addr", *advertise_addr != old.advertise_addr),
        ("peers", *peers != old.peers),
        ("unix_socket", *unix_socket != old.unix_socket),
        ("socket_group", *socket_group != old.socket_group),
        ("engine_socket", *engine_socket != old.engine_socket),
        ("files_dir", *files_dir != old.files_dir),
        ("container_log_limit", *container_log_limit != old.container_log_limit),
        ("wg_port", *wg_port != old.wg_port),
        ("mesh", *mesh != old.mesh),
        ("dns", dns_differs),
        ("http_addr", *http_addr != old.http_addr),
        ("https_addr", *https_addr != old.https_addr),
        ("https_port", *https_port != old.https_port),
        ("acme_*", *acme != old.acme),
        ("trusted_proxies", *trusted_proxies != old.trusted_proxies),
        ("public_addrs", *public_addrs != old.public_addrs),
        ("floating_address_hook", *floating_address_hook != old.floating_address_hook),
        ("repair", *repair != old.repair),
        ("ipam_pool", *address_pools != old.address_pools),
        ("metrics_addr", *metrics_addr != old.metrics_addr),
        ("dashboard_addr", *dashboard_addr != old.dashboard_addr),
        ("dashboard_domain", *dashboard_domain != old.dashboard_domain),
        ("dashboard_terminal", *dashboard_terminal != old.dashboard_terminal),
        ("log_archive_size", *log_archive_size != old.log_archive_size),
        ("build_memory", *build_memory != old.build_memory),
        ("build_timeout", *build_timeout != old.build_timeout),
        ("log_format", *log_format != old.log_format),
    ];
    keys.into_iter().filter_map(|(key, differs)| differs.then_some(key)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_keys_without_effect_are_named() {
        let parse = |text| config::parse("jacod.yaml", text).unwrap();
        let changed = |text| keys_that_need_a_restart(&Config::default(), &parse(text));
        assert!(changed("log_level: debug").is_empty());
        let text = "log_level: debug\nmetrics_addr: 127.0.0.1:9\ndns: {listen: [127.0.0.54]}";
        assert_eq!(changed(text), ["dns", "metrics_addr"]);
        assert_eq!(changed("acme_email: ops@example.com"), ["acme_*"]);
    }
}
