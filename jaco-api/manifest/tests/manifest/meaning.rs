//! Tests that what `jaco.yaml` accepts means what it says: passwords, guards and combinations.

use std::time::Duration;

use jaco_manifest::{ResolveOptions, check, render, resolve, resolve_with};
use jaco_model::model::{PreviewSpec, TlsMode};

use crate::support::{
    Memory, NAME, assert_error, assert_warning, compose, jaco, report, resolved, web_with,
};

const WEB: &str = "services: {web: {image: a, volumes: ['data:/data']}}\nvolumes: {data: }";
const BCRYPT: &str = "$2y$05$abcdefghijklmnopqrstuuLZYjhNQAOdpbzt4WxWlUHjv1wsyH5DG";

fn route(keys: &str) -> String {
    format!("{NAME}routes: [{{domain: shop.example, service: web, port: 80, {keys}}}]\n")
}

fn with_password(written: &str) -> String {
    route(&format!("basic_auth: {{ann: '{written}'}}"))
}

fn read_password(written: &str, variables: &str) -> String {
    let read = resolved(&with_password(written), WEB, &Memory::with(&[(".env", variables)]));
    assert_eq!(render(&read.warnings, false), "", "{written}");
    read.document.routes[0].options.basic_auth["ann"].0.clone()
}

#[test]
fn a_password_comes_from_its_variable() {
    for written in ["${PASSWORD}", "$PASSWORD", "${PASSWORD:-other}", "$lower", "s3${UNSET:-cret}"]
    {
        assert_eq!(read_password(written, "PASSWORD=s3cret\nlower=s3cret"), "s3cret", "{written}");
    }
    assert_eq!(read_password("${HASH}", &format!("HASH='{BCRYPT}'")), BCRYPT);
    assert_eq!(read_password("${PASSWORD}", r#"PASSWORD='a$$b: # ",}'"#), r#"a$$b: # ",}"#);

    let files = Memory::with(&[(".env", "USER=bob")]);
    let document = resolved(&route("basic_auth: {'${USER}': x}"), WEB, &files).document;
    assert!(document.routes[0].options.basic_auth.contains_key("bob"));
}

#[test]
fn a_password_with_a_dollar_sign_keeps_its_meaning() {
    for written in
        [BCRYPT, "$apr1$salt$abcdefghijklmnopqrstuv", "pa$$word", "x7$KQ9", "$uperS3cret"]
    {
        assert_eq!(read_password(written, ""), written);
        let text = with_password(written);
        assert_eq!(resolved(&text, WEB, &Memory::default()).jaco, text);
    }
}

#[test]
fn a_placeholder_is_never_the_password() {
    let files =
        Memory::with(&[(".env", "SECRET=x\nUNFILLED='{{ secret }}'\nUNQUOTED=$apr1$salt$digest/")]);
    let doubled = BCRYPT.replace('$', "$$");
    let line = format!("ann:{BCRYPT}");
    for written in [
        "${PASSWORD}",
        "$PASSWORD",
        "${PASSWORD:-}",
        "$${PASSWORD}",
        "${{ secrets.PASSWORD }}",
        "${UNFILLED}",
        "${UNQUOTED}",
        "shop-$SECRET",
        "{{ password }}",
        "<password>",
        "$(cat secret)",
        "",
        " ",
        "$1$salt$abcdefghijklmnopqrstuv",
        &doubled,
        &line,
    ] {
        assert!(
            resolve(&jaco(&with_password(written)), &compose(WEB), &files).is_err(),
            "{written}"
        );
    }
}

#[test]
fn the_daemon_refuses_a_variable_that_an_older_client_has_not_replaced() {
    for written in ["${PASSWORD}", "$PASSWORD", "${PASSWORD:-default}"] {
        let problems = check(&jaco(&with_password(written)), &compose(WEB)).unwrap_err();
        let text = render(&problems, false);
        assert!(text.contains("is a placeholder") && !text.contains("PASSWORD"), "{text}");
    }
}

#[test]
fn a_guard_without_a_value_is_refused() {
    for key in ["basic_auth", "auth", "allow"] {
        assert_error(&route(&format!("{key}: ")), WEB, "remove the key to allow all clients");
    }
    assert_error(&route("").replace("shop.example", ""), WEB, "every domain over plain HTTP");
    assert_error(&route("").replace("web", "''"), WEB, "`service` is empty");
    for users in ["{user: ann, password: x}", "{file: ./htpasswd}", "{'{{ user }}': x}"] {
        assert_error(&route(&format!("basic_auth: {users}")), WEB, "would be the name of a user");
    }
}

#[test]
fn the_keys_that_choose_the_variables_have_none() {
    assert_error("deployment: ${NAME}", WEB, "`deployment` cannot have variables");
    let (text, _) = report("deployment: shop\nenvironment: ${STAGE}.env", WEB);
    assert!(text.starts_with("`environment` cannot have variables") && text.lines().count() == 1);
}

#[test]
fn a_command_keeps_the_variables_of_its_container() {
    let text = format!("{NAME}volumes: {{data: {{before: 'flush ${{DB}}'}}}}");
    let read = resolved(&text, WEB, &Memory::with(&[(".env", "DB=of-the-client")]));
    assert_eq!((read.jaco, read.warnings), (text, Vec::new()));

    let list = |words: &str| format!("{NAME}volumes: {{data: {{before: [{words}]}}}}");
    assert_warning(&list("flush, $DB"), WEB, "stays text in a command that is a list");
    assert_eq!(report(&list("sh, -c, flush $DB"), WEB).0, "");
}

#[test]
fn a_preview_renames_a_domain_from_a_variable_once() {
    let spec = PreviewSpec::new("shop".parse().unwrap(), "pr", Duration::from_hours(1).into());
    let mut options = ResolveOptions::default();
    options.preview = Some(spec.unwrap());
    options.shell.insert("JACO_DOMAIN".to_owned(), "pr.shop.example".to_owned());

    let text = "deployment: shop-pr\nroutes: [{domain: '${DOMAIN}', service: web, port: 80}]";
    let files = Memory::with(&[(".env", "DOMAIN=${JACO_DOMAIN:-shop.example}")]);
    let read = resolve_with(&jaco(text), &compose(WEB), &files, &options).unwrap();
    assert_eq!(read.document.routes[0].domain, "pr.shop.example");
}

#[test]
fn a_word_for_yes_or_no_is_not_the_name_of_a_certificate() {
    for (words, mode) in
        [(["true", "on", "Auto"], TlsMode::Auto), (["no", "Off", "FALSE"], TlsMode::Off)]
    {
        for word in words {
            let read = resolved(&route(&format!("tls: {word}")), WEB, &Memory::default());
            assert_eq!(read.document.routes[0].tls, mode, "{word}");
        }
    }
}

#[test]
fn an_option_that_another_one_defeats_gets_a_warning() {
    let auth = "service: sso/gate, port: 1, path: /";
    for (keys, phrase) in [
        ("allow: 10.0.0.0/8, deny: 0.0.0.0/0", "`10.0.0.0/8` is not allowed"),
        ("forward_password: true", "no effect without `basic_auth`"),
        ("allow_preflight: true", "no effect without `basic_auth` or `auth`"),
        (&format!("auth: {{{auth}, except: [/]}}"), "`auth` protects nothing"),
        (&format!("path: /a, auth: {{{auth}, except: [/b]}}"), "is outside the route"),
        ("headers: {remove: Server}", "a response header with the name `remove`"),
        ("headers: {X-Client: $remote_addr}", "a placeholder that stays text"),
        ("redirect_to: 'https://b.example', headers: {request: {remove: A}}", "`headers.request`"),
        ("redirect_to: 'https://shop.example/'", "redirects every request to itself"),
        ("tls: letsencrypt", "imported as `letsencrypt`"),
    ] {
        assert_warning(&route(keys), WEB, phrase);
    }

    for (text, phrase) in [
        ("acme: off\nacme_email: ops@shop.example", "`acme_email` has no effect"),
        ("volumes: {data: {consistency: stop, max_pause: 1s}}", "`max_pause` has no effect"),
    ] {
        assert_warning(&format!("{NAME}{text}"), WEB, phrase);
    }
    let files = Memory::with(&[("page.html", "")]);
    let read = resolved(&format!("{NAME}maintenance_page: page.html"), WEB, &files);
    assert!(read.warnings[0].message.contains("the deployment has no routes"));
}

#[test]
fn a_refusal_shows_the_form_that_was_meant() {
    assert_error(&format!("{NAME}failover: 2m"), WEB, "a mapping such as `{after: 2m");
    assert_error(&format!("{NAME}volumes: {{data: {{backup: daily}}}}"), WEB, "`@daily`");
    assert_error(&format!("```yaml\n{NAME}```\n"), WEB, "a code fence of Markdown");
    let tabbed = check(&jaco(&format!("{NAME}previews:\n  limit: 3\n\ttls: off")), &compose(WEB));
    assert_eq!(tabbed.unwrap_err()[0].to_string(), "jaco.yaml:4:1: a tab cannot indent");
    assert_error(&route("sticky: ip\u{a0}"), WEB, "not `ip<U+00A0>`");
}

#[test]
fn a_check_finds_a_misspelt_relative_path() {
    let mut options = ResolveOptions::default();
    options.checks_only = true;
    let validate = |key: &str| {
        let text = format!("{NAME}volumes: {{{key}: {{copy: 5m}}}}");
        let stack = compose(&web_with("volumes: ['./up:/up']", ""));
        resolve_with(&jaco(&text), &stack, &Memory::default(), &options)
    };
    assert!(validate("./up/").is_ok());
    assert_eq!(validate("./upp").unwrap_err()[0].message, "no service mounts the volume `./upp`");
}

#[test]
fn a_backup_is_due_in_its_time_zone() {
    let text = format!(
        "{NAME}volumes: {{data: {{backup: {{schedule: '@daily', timezone: Asia/Tokyo}}}}}}"
    );
    let document = resolved(&text, WEB, &Memory::default()).document;
    let policy = document.services["web"].0.copy_policies.values().next().unwrap().clone();
    assert_eq!(policy.backup.unwrap().to_cron_schedule().unwrap().timezone, "Asia/Tokyo");
}
