use jaco_model::{
    error::ErrorCode,
    model::{
        AcmeOrder, AuditKind, CertificateSource, Challenge, DeploymentName, Domain,
        IssuanceAttempt, IssuancePhase, IssuanceProgress, RouteDefinition, StoredCertificate,
        Timestamp, TlsMode,
    },
};

use super::{audited, refused};
use crate::{
    command::{
        AdvanceIssuance, Command, DeleteCertificate, DeleteDeployment, ImportCertificate, Outcome,
        PublishChallenge, RetryIssuance, WithdrawChallenge,
    },
    state::{Issuance, Published, snapshot},
    testing::builders::{Scenario, Stack, certificate, name},
};

const SHOP: &str = "shop.example.com";

fn shop() -> Domain {
    name(SHOP)
}

fn deployed() -> Scenario {
    let mut s = Scenario::new();
    s.run(Stack::new("shop").service("web", "web:1", 1).route(SHOP, "/", "web"));
    s
}

fn secured(deployment: &str, domain: &str, tls: TlsMode) -> Command {
    let mut command = Stack::new(deployment).service("web", "web:1", 1).command();
    command.routes.push(RouteDefinition::new(domain, "/", name("web"), 80).with_tls(tls));
    Command::from(command)
}

fn row(s: &Scenario) -> Option<Issuance> {
    s.state.issuances().find(&shop()).map(|issuance| Issuance::clone(issuance))
}

fn advance(s: &Scenario, change: impl FnOnce(&mut IssuanceProgress)) -> Command {
    let present = row(s);
    let version = present.as_ref().map_or(0, |issuance| issuance.version);
    let mut row =
        present.map_or_else(|| IssuanceProgress::new(Timestamp(0)), |issuance| issuance.row);
    change(&mut row);
    let issuance = Issuance { domain: shop(), row, challenges: Vec::new(), version };
    Command::AdvanceIssuance(Box::new(AdvanceIssuance { issuance, certificate: None }))
}

/// Builds a state in which the first attempt has an order.
fn ordering() -> Scenario {
    let mut s = deployed();
    let command = advance(&s, |row| {
        row.phase = IssuancePhase::Promoting;
        row.attempt = 1;
        row.deadline = Timestamp(600_000);
        row.order = Some(AcmeOrder {
            directory: "https://ca.example".into(),
            url: "https://ca.example/1".into(),
            sealed_key: vec![1],
        });
    });
    assert_eq!(s.run(command), Outcome::Done);
    s
}

fn token(text: &str) -> Published {
    let challenge = Challenge::Http01 {
        domain: shop(),
        token: text.to_owned(),
        key_authorization: format!("{text}.thumb"),
    };
    Published { challenge, until: Timestamp(u64::MAX) }
}

fn publish(attempt: u32, text: &str) -> Command {
    Command::PublishChallenge(PublishChallenge { domain: shop(), attempt, challenge: token(text) })
}

#[test]
fn certificates_are_obtained_for_public_names_of_routes_that_ask_for_it() {
    let mut s = deployed();
    s.run(secured("plain", "plain.example.com", TlsMode::Off));
    s.run(secured("own", "own.example.com", TlsMode::Imported("own.example.com".into())));
    for (own, domain) in
        [("one", "shop.localhost"), ("two", "nas.local"), ("three", "db.internal"), ("four", "nas")]
    {
        s.run(secured(own, domain, TlsMode::Auto));
    }
    s.run(secured("wild", "*.example.com", TlsMode::Auto));
    let found: Vec<_> = s.state.domains_to_obtain().map(|(d, _)| d.to_string()).collect();
    assert_eq!(found, ["*.example.com", SHOP]);
    assert!(s.state.is_to_obtain(&shop()));
    assert!(!s.state.is_to_obtain(&name("plain.example.com")));
    assert!(!s.state.is_to_obtain(&name("shop.localhost")));
}

#[test]
fn a_step_from_an_older_row_changes_nothing() {
    let mut s = deployed();
    let first = advance(&s, |_| {});
    let second = advance(&s, |row| row.attempt = 7);
    assert_eq!(s.run(first), Outcome::Done);
    assert_eq!(refused(&s.run(second)), ErrorCode::Conflict);
    assert_eq!(row(&s).unwrap().row.attempt, 0);
    let elsewhere = Issuance { domain: name("other.example.com"), version: 0, ..row(&s).unwrap() };
    let elsewhere = AdvanceIssuance { issuance: elsewhere, certificate: None };
    let outcome = s.run(Command::AdvanceIssuance(Box::new(elsewhere)));
    assert_eq!(refused(&outcome), ErrorCode::Conflict, "no route uses this domain");
}

#[test]
fn a_certificate_comes_with_the_row_that_says_so_and_is_told() {
    let mut s = ordering();
    for (stored, kind) in
        [(false, AuditKind::CertificateIssued), (true, AuditKind::CertificateRenewed)]
    {
        assert_eq!(s.state.certificates().contains(&shop()), stored);
        let mut issuance = row(&s).unwrap();
        issuance.row.phase = IssuancePhase::Issued;
        issuance.row.order = None;
        let certificate = Some(certificate(SHOP, CertificateSource::Acme));
        let command = AdvanceIssuance { issuance, certificate };
        assert_eq!(s.run(Command::AdvanceIssuance(Box::new(command))), Outcome::Done);
        assert_eq!(audited(&s.state, kind), 1);
    }
}

#[test]
fn a_failure_is_told_once_with_its_reason() {
    let mut s = ordering();
    for _ in 0..2 {
        let command = advance(&s, |row| {
            row.phase = IssuancePhase::Failed;
            row.retry = Some(IssuanceAttempt::Promoting);
            row.reason = Some("the CA said no".into());
        });
        assert_eq!(s.run(command), Outcome::Done);
    }
    let events = s.state.audit_after(0).filter(|e| e.kind == AuditKind::CertificateFailed);
    let reasons: Vec<_> = events.map(|event| event.payload["reason"].as_str()).collect();
    assert_eq!(reasons, ["the CA said no"]);
}

#[test]
fn challenges_belong_to_an_attempt_and_end_with_its_order() {
    let mut s = ordering();
    assert_eq!(refused(&s.run(publish(2, "late"))), ErrorCode::Conflict);
    s.run(publish(1, "one"));
    s.run(publish(1, "two"));
    s.run(publish(1, "two"));
    assert_eq!(row(&s).unwrap().challenges, [token("one"), token("two")]);
    let withdraw = WithdrawChallenge { domain: shop(), challenge: token("one") };
    s.run(Command::WithdrawChallenge(withdraw));
    assert_eq!(row(&s).unwrap().challenges, [token("two")]);
    s.run(advance(&s, |row| row.order = None));
    assert_eq!(row(&s).unwrap().challenges, []);
    for text in 0..16 {
        assert_eq!(s.run(publish(1, &text.to_string())), Outcome::Done);
    }
    assert_eq!(refused(&s.run(publish(1, "one too many"))), ErrorCode::Conflict);
}

/// Stores a certificate from a CA that expires at this time, with the row that says so.
fn issue(s: &mut Scenario, not_after: Timestamp) {
    let Command::AdvanceIssuance(mut issued) = advance(s, |row| {
        row.phase = IssuancePhase::Issued;
        row.order = None;
    }) else {
        unreachable!()
    };
    issued.certificate =
        Some(StoredCertificate { not_after, ..certificate(SHOP, CertificateSource::Acme) });
    assert_eq!(s.run(Command::AdvanceIssuance(issued)), Outcome::Done);
}

fn undeploy(s: &mut Scenario) {
    let deployment: DeploymentName = name("shop");
    s.run(Command::DeleteDeployment(DeleteDeployment { deployment, volumes: false }));
}

#[test]
fn the_certificate_of_a_domain_without_a_route_stays_for_the_next_one() {
    let mut s = ordering();
    issue(&mut s, Timestamp(u64::MAX));
    undeploy(&mut s);
    assert_eq!(row(&s), None, "nothing is ordered or renewed");
    assert!(s.state.is_unused(&shop()));
    let retry = Command::HurryIssuance(RetryIssuance { domain: shop() });
    assert_eq!(refused(&s.run(retry)), ErrorCode::Conflict);

    s.run(secured("blog", SHOP, TlsMode::Auto));
    assert!(!s.state.is_unused(&shop()), "also of another deployment");
    let delete = || Command::DeleteCertificate(DeleteCertificate { domain: shop() });
    assert_eq!(refused(&s.run(delete())), ErrorCode::CertificateNotFound, "it is used");
    s.run(secured("blog", "blog.example.com", TlsMode::Imported(SHOP.into())));
    assert!(s.state.is_unrenewed(&shop()) && !s.state.is_unused(&shop()));
    assert_eq!(refused(&s.run(delete())), ErrorCode::Conflict, "a route names it");
    s.run(secured("blog", "blog.example.com", TlsMode::Off));
    assert_eq!(s.run(delete()), Outcome::Done);
    assert!(s.state.certificates().is_empty());
}

#[test]
fn unused_certificates_have_a_limit() {
    let mut s = deployed();
    let domain = |number: u64| name::<Domain>(&format!("s{number}.example.com"));
    for number in 0..1001 {
        let not_after = Timestamp(1_000_000 - number);
        let of = certificate(domain(number).as_str(), CertificateSource::Acme);
        s.state.certificates.put(domain(number), StoredCertificate { not_after, ..of }.into());
    }
    undeploy(&mut s);
    assert_eq!(s.state.certificates().len(), 1000);
    assert!(!s.state.certificates().contains(&domain(1000)), "the first to expire goes first");
}

#[test]
fn members_of_an_older_version_keep_no_certificate_without_a_route() {
    let mut s = ordering();
    s.set_version("0.1.0");
    issue(&mut s, Timestamp(u64::MAX));
    undeploy(&mut s);
    assert_eq!(row(&s), None);
    assert!(s.state.certificates().is_empty());
}

#[test]
fn an_imported_certificate_takes_the_place_and_stays_while_it_is_used() {
    let mut s = ordering();
    let import = |domain: &str| {
        let certificate = certificate(domain, CertificateSource::Imported);
        Command::ImportCertificate(Box::new(ImportCertificate { certificate }))
    };
    let delete =
        |domain: &str| Command::DeleteCertificate(DeleteCertificate { domain: name(domain) });
    let retry = || Command::HurryIssuance(RetryIssuance { domain: shop() });
    s.run(import(SHOP));
    assert_eq!(row(&s), None, "nothing is ordered any more");
    assert_eq!(refused(&s.run(retry())), ErrorCode::Conflict);
    assert_eq!(s.state.users_of_certificate(&shop()), [name::<DeploymentName>("shop")]);
    assert_eq!(s.run(delete(SHOP)), Outcome::Done, "then one is obtained again");
    assert!(s.state.is_to_obtain(&shop()));
    assert_eq!(refused(&s.run(delete(SHOP))), ErrorCode::CertificateNotFound);
    assert_eq!(refused(&s.run(retry())), ErrorCode::CertificateNotFound);

    s.run(import("*.example.org"));
    s.run(secured("own", "a.example.org", TlsMode::Imported("*.example.org".into())));
    assert_eq!(refused(&s.run(delete("*.example.org"))), ErrorCode::Conflict);
    assert_eq!(audited(&s.state, AuditKind::CertificateImported), 2);
    assert_eq!(audited(&s.state, AuditKind::CertificateRemoved), 1);
}

#[test]
fn the_next_attempt_begins_at_once_on_request() {
    let mut s = ordering();
    let fail = |row: &mut IssuanceProgress| {
        (row.phase, row.deadline) = (IssuancePhase::Failed, Timestamp(u64::MAX))
    };
    s.run(advance(&s, fail));
    s.run(Command::HurryIssuance(RetryIssuance { domain: shop() }));
    assert!(row(&s).unwrap().row.deadline < Timestamp(u64::MAX));
}

#[test]
fn a_snapshot_holds_all_of_it() {
    let mut s = ordering();
    s.run(publish(1, "one"));
    let import = certificate("*.example.org", CertificateSource::Imported);
    s.run(Command::ImportCertificate(Box::new(ImportCertificate { certificate: import })));
    s.run(Command::KeepAccount(crate::command::KeepAccount {
        directory: "https://ca.example".into(),
        email: String::new(),
        credentials: Some(crate::testing::builders::sealed(b"account")),
    }));
    let read = snapshot::read(&snapshot::write(&s.state)).unwrap();
    assert!(read.acme_account("https://ca.example", "").is_some());
    assert_eq!(read.issuances().find(&shop()), s.state.issuances().find(&shop()));
    let all = |state: &crate::state::State| {
        state.certificates().iter().map(|(_, c)| (**c).clone()).collect::<Vec<_>>()
    };
    assert_eq!(all(&read), all(&s.state));
}
