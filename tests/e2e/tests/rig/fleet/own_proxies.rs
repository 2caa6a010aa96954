//! Tests what projects with their own proxy bring along: TLS on port 443, ports on one address, Traefik's labels, forward
//! authentication, and another project's default network.

use std::{fs, net::Ipv4Addr};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{ApplicationImage, Run as _, Timeout, busybox_image};

use super::{
    own_certificates::made,
    route_options::{ask, mirror},
};
use crate::stacks::{mirrors, named};

const EDGE: &str = "services:
  nginx:
    image: nginx:stable
    pull_policy: never
    ports: ['80:80', '443:443', '127.0.0.1:18080:80', 'ADDRESS:18081:80']
    volumes: ['./nginx.conf:/etc/nginx/nginx.conf:ro', './site.pem:/site.pem:ro']
";

/// The second server is the authentication service.
const NGINX: &str = "events {}
http {
  server { listen 80; listen 443 ssl; ssl_certificate /site.pem; ssl_certificate_key /site.pem; return 200 'nginx $scheme'; }
  server {
    listen 9091;
    if ($cookie_session != ann) { return 302 https://login.test/?rd=$http_x_forwarded_host$http_x_forwarded_uri; }
    add_header Remote-User ann;
    return 200 approved;
  }
}
";

const SITE: &str = "deployment: site
maintenance_page: maintenance.html
routes:
  - {domain: ours.test, service: app, port: 8080, tls: ours.test}
  - domain: private.test
    service: app
    port: 8080
    tls: 'off'
    auth: {service: edge/nginx, port: 9091, path: /verify, copy_headers: [Remote-User]}
";

/// The three forms of rules that real projects have. The password is `s3cret`, and only the image
/// names the port.
const LABELS: &str = "    labels:
      - traefik.enable=true
      - traefik.http.routers.host.rule=Host(`one.test`)
      - traefik.http.routers.host.middlewares=staff
      - traefik.http.middlewares.staff.basicauth.users=ann:$$apr1$$r31Vx9ab$$NNyRBQzQKg.hxT/10Nbch/
      - traefik.http.routers.prefix.rule=Host(`two.test`) && PathPrefix(`/accounts`)
      - traefik.http.routers.prefix.middlewares=strip
      - traefik.http.middlewares.strip.stripprefix.prefixes=/accounts
      - traefik.http.routers.exact.rule=Host(`three.test`) && Path(`/`)
networks: {default: {external: true, name: edge_default}}
";

pub(crate) fn own_proxies_labels_and_authentication_work_on_every_node(
    fleet: &mut Fleet,
) -> Outcome {
    let rig = fleet.cluster().rig();
    rig.load_applications(&[ApplicationImage::Nginx])?;
    let busybox = busybox_image(&rig.directory())?;
    rig.load_image(&busybox, "exposing:1", &["ENV PATH=/bin", "EXPOSE 8080 9090"])?;
    fleet.form()?;
    let hosts: Vec<Ipv4Addr> =
        fleet.cluster().rig().hosts().iter().map(|host| host.address()).collect();
    let [theirs, their_key] = made(&fleet.scratch()?, "theirs.test", 2040)?;
    let [ours, our_key] = made(&fleet.scratch()?, "ours.test", 2040)?;
    let edge = fleet.stack(&named("edge"), &EDGE.replace("ADDRESS", &hosts[1].to_string()))?;
    edge.put("nginx.conf", NGINX)?;
    edge.put("site.pem", [fs::read(&theirs)?, fs::read(their_key)?].concat())?;
    let site = fleet.stack(SITE, &mirrors(2))?;
    site.put("maintenance.html", "<p>back soon")?;
    let labelled = mirrors(3).replace("busybox:rig", "exposing:1") + LABELS;
    let labels = fleet.stack("deployment: labels\nroutes_from_labels: traefik\n", &labelled)?;
    let cli = fleet.cli(0);
    cli.run(&["cert", "import", "ours.test", "--cert", &ours, "--key", &our_key])?;
    assert!(cli.run(&["diff", &labels.manifest()])?.stdout.contains("+ route two.test/accounts"));
    for stack in [edge, site, labels] {
        cli.run(&["apply", &stack.manifest(), "--wait=90s"])?;
    }
    for (n, &at) in hosts.iter().enumerate() {
        wait_for_page(fleet, at, "three.test", "up")?;
        let host = fleet.cluster().rig().host(n);
        for (domain, certificate, page) in
            [("theirs.test", &theirs, "nginx https"), ("ours.test", &ours, "up")]
        {
            let place = format!("{domain}:443:{at}");
            let url = format!("https://{domain}/");
            assert_eq!(
                host.command("curl")
                    .args([
                        "-sS",
                        "--noproxy",
                        "*",
                        "--cacert",
                        certificate,
                        "--resolve",
                        &place,
                        &url
                    ])
                    .text()?
                    .trim(),
                page
            );
        }
        assert_eq!(
            ask(at, "GET /.well-known/acme-challenge/x", "theirs.test", "", "")?.body,
            "nginx http"
        );
        for (address, port, is_open) in [
            (Ipv4Addr::LOCALHOST, 18080, true),
            (at, 18080, false),
            (Ipv4Addr::LOCALHOST, 18081, false),
            (at, 18081, n == 1),
        ] {
            assert_eq!(
                host.http_get(&format!("http://{address}:{port}/")).is_ok(),
                is_open,
                "{address}:{port}"
            );
        }
        check_labels(at)?;
        check_authentication(at)?;
    }
    for container in fleet.containers("app")?.concat() {
        let reached = container.run(&["timeout", "5", "wget", "-qO-", "http://nginx/"]).is_ok();
        assert_eq!(reached, container.labels["jaco.deployment"] == "labels", "{container:?}");
    }
    for (mode, page) in [("on", "back soon"), ("off", "302 Found")].repeat(5) {
        cli.run(&["maintenance", "site", mode])?;
        for at in hosts.iter().rev() {
            let body = ask(*at, "GET /", "private.test", "", "")?.body;
            assert!(body.contains(page), "maintenance is not yet {mode} at {at}: {body}");
        }
    }
    cli.run(&["stop", "edge"])?;
    let page = "authentication service is unavailable";
    hosts.iter().try_for_each(|at| wait_for_page(fleet, *at, "private.test", page))
}

pub(super) fn wait_for_page(fleet: &Fleet, at: Ipv4Addr, domain: &str, text: &str) -> Outcome {
    Ok(fleet.cluster().until(Timeout::NORMAL, text, || {
        let body = ask(at, "GET /", domain, "", "")?.body;
        if body.contains(text) { Ok(()) } else { Err(body) }
    })?)
}

fn check_labels(at: Ipv4Addr) -> Outcome {
    assert_eq!(mirror(at, "one.test", "")?.status, 401);
    assert_eq!(mirror(at, "one.test", "Authorization: Basic YW5uOnMzY3JldA==\r\n")?.status, 200);
    assert_eq!(
        ask(at, "GET /accounts/cgi-bin/mirror", "two.test", "", "")?
            .variable("HTTP_X_FORWARDED_PREFIX"),
        Some("/accounts")
    );
    assert_eq!(mirror(at, "three.test", "")?.status, 404);
    Ok(())
}

/// The application is a CGI program, for which all these spellings are one variable.
fn check_authentication(at: Ipv4Addr) -> Outcome {
    for mark in "-_.~!*+^|".chars() {
        let forged = "Remote-User: forged\r\nREMOTE-GROUPS: forged\r\nx-forwarded-host: forged\r\nX-Forwarded-Uri: forged\r\n".replace('-', &mark.to_string());
        assert_eq!(
            mirror(at, "private.test", &forged)?.header("location"),
            Some("https://login.test/?rd=private.test/cgi-bin/mirror")
        );
        let passed = mirror(at, "private.test", &format!("Cookie: session=ann\r\n{forged}"))?;
        assert!(
            passed.variable("HTTP_REMOTE_USER") == Some("ann") && !passed.body.contains("forged"),
            "{}",
            passed.body
        );
    }
    Ok(())
}
