//! Reads and builds routes and schedules.

use std::collections::BTreeMap;

use jaco_client::{
    Client,
    model::{
        BackupPolicy, BoundPort, CopyConsistency, CopyPolicy, FailoverPolicy, ForwardAuth,
        HeaderChanges, HeaderRules, MAINTENANCE_PAGE, Password, Protocol, RouteExtras,
        RouteOptions, RouteProtocol, RouteSpec, ServiceName, ServiceSchedule, Span, TlsMode,
        TlsPassthrough,
    },
};

use crate::Outcome;

pub(crate) async fn check(client: &Client) -> Outcome {
    let shop = "shop".parse()?;
    let auth = ForwardAuth {
        deployment: None,
        service: "sso".parse()?,
        port: 9091,
        path: "/verify".to_owned(),
        copy_headers: vec!["remote-user".to_owned()],
        except: vec!["/health".to_owned()],
    };

    let stored = client.route("shop.test").await?.stored.routes;
    assert_eq!(stored[0].route.options.extras().auth.as_ref(), Some(&auth));
    assert_eq!(stored[0].route.url(), "http://shop.test");

    let document = client.deployment(&shop, None, true).await?.document;
    assert_eq!(document.routes[0].options.extras().auth.as_ref(), Some(&auth));
    build_route(auth)?;

    let (db, _) = &document.services[&"db".parse::<ServiceName>()?];
    read_storage(db);
    change_schedule(db.clone());

    let (web, _) = &document.services[&"web".parse::<ServiceName>()?];
    let address = "127.0.0.1:18080".parse()?;
    let port = BoundPort { address, protocol: Protocol::Tcp, target: 80, proxy_protocol: None };
    assert_eq!(web.bound_ports(), [port]);

    client.begin_maintenance(&shop, &["192.0.2.0/24".to_owned()]).await?;
    client.end_maintenance(&shop).await?;
    Ok(())
}

fn build_route(auth: ForwardAuth) -> Outcome {
    let request = HeaderChanges { set: BTreeMap::new(), remove: vec!["x-debug".to_owned()] };
    let options = RouteOptions::<Password> {
        strip_path: false,
        redirect_to: None,
        headers: HeaderRules { request, response: HeaderChanges::default() },
        timeout: Some(Span::secs(30)),
        max_body: None,
        sticky: None,
        basic_auth: BTreeMap::new(),
        rate_limit: None,
        allow: Vec::new(),
        deny: Vec::new(),
        compress: true,
        protocol: RouteProtocol::Http,
    };
    let mut route = RouteSpec {
        domain: "wiki.test".to_owned(),
        path: "/".to_owned(),
        service: "web".parse()?,
        port: 80,
        tls: TlsMode::Off,
        options,
    };

    let mut guarded = RouteExtras::default();
    guarded.auth = Some(auth);
    guarded.allow_preflight = true;
    guarded.exact_path = true;
    assert_eq!(route.options.replace_extras(&guarded), RouteExtras::default());
    assert_eq!(route.clone().hidden().options.extras(), guarded);
    assert!(!route.has_https());

    let mut passed_through = RouteExtras::default();
    passed_through.passthrough = Some(TlsPassthrough {
        service: "web".parse()?,
        port: 443,
        proxy_protocol: None,
        redirects_http: true,
    });
    assert_eq!(route.options.replace_extras(&passed_through), guarded);
    assert_eq!(route.url(), "https://wiki.test");
    Ok(())
}

fn read_storage(db: &ServiceSchedule) {
    assert!(db.describes_storage() && db.has_data() && !db.mounts_host_data());
    assert_eq!(db.written_data(), ["jaco_shop_data"]);
    assert_eq!(db.local_volumes().collect::<Vec<_>>(), ["jaco_shop_data"]);
    assert_eq!(db.network_address("jaco_shop_data"), None);

    let policies: BTreeMap<&str, CopyPolicy> = db.copy_policies().collect();
    let policy = &policies["jaco_shop_data"];
    assert_eq!(policy.consistency, CopyConsistency::Stop);
    let keep = policy.backup.as_ref().and_then(|backup| backup.keep);
    assert_eq!(keep.map(|keep| keep.last), Some(3));
}

fn change_schedule(mut schedule: ServiceSchedule) {
    let mut policy = CopyPolicy::default();
    policy.interval = Some(Span::secs(300));
    policy.backup = Some(BackupPolicy::default());
    policy.failover = Some(FailoverPolicy::default());
    schedule.set_copy_policy("jaco_shop_data", &policy);
    assert_eq!(schedule.copy_policies().collect::<Vec<_>>(), [("jaco_shop_data", policy)]);

    schedule.set_page(MAINTENANCE_PAGE, "<p>Back soon");
    assert_eq!(schedule.pages().collect::<Vec<_>>(), [("maintenance", "<p>Back soon")]);

    schedule.describe_path("jaco_shop_uploads", "./uploads");
    assert_eq!(schedule.relative_paths().collect::<Vec<_>>(), [("jaco_shop_uploads", "./uploads")]);

    schedule.set_bound_ports(&[]);
    assert_eq!(schedule.bound_ports(), []);
}
