//! Tests `jaco validate`.

use clap::Parser as _;
use jaco_cli::{cli::Cli, dial::Environment, output::Output};
use serde_json::Value;

use super::{Buffer, NOW, apply::Stack, printed, stdout};

async fn validate(manifest: &str, options: &[&str]) -> String {
    let cli = Cli::try_parse_from([&["jaco", "validate", manifest], options].concat()).unwrap();
    let stdout = Buffer::default();
    let stderr = Buffer::default();
    let out = Box::new(stdout.clone());
    let err = Box::new(stderr.clone());
    let mut out = Output::to_writers(out, err, cli.global.output, || NOW);
    let result = jaco_cli::run(cli, &Environment::default(), &mut out).await;
    printed(result, &mut out, &stdout, &stderr)
}

#[tokio::test]
async fn print_fails_for_a_file_that_validate_refuses() {
    let stack = Stack::new();
    let manifest = stack.with("services: {web: {image: a, restart: perhaps}}\n");
    let refusal = validate(&manifest, &[]).await;
    assert!(refusal.starts_with("[exit 1]"), "{refusal}");
    for format in ["table", "json"] {
        let text = validate(&manifest, &["--print", "-o", format]).await;
        let document = text.strip_suffix(&refusal).expect(&text);
        let document: Value = serde_saphyr::from_str(document).unwrap();
        assert_eq!(document["services"]["web"]["restart"], "perhaps");
    }
}

#[tokio::test]
async fn a_printed_file_mode_keeps_its_meaning() {
    let stack = Stack::new();
    let manifest = stack.with(
        "services:
  web:
    image: a
    configs:
      - {source: c, target: /decimal, mode: 256}
      - {source: c, target: /octal, mode: 0440}
      - {source: c, target: /quoted, mode: '600'}
    volumes: [{type: tmpfs, target: /tmp, tmpfs: {mode: 01777}}]
configs: {c: {content: x}}
",
    );
    // The second round reads the printed document.
    for _ in 0..2 {
        let json: Value =
            serde_json::from_str(stdout(&validate(&manifest, &["--print", "-o", "json"]).await))
                .unwrap();
        let web = &json["services"]["web"];
        assert_eq!([0, 1, 2].map(|i| &web["configs"][i]["mode"]), ["0400", "0440", "0600"]);
        assert_eq!(web["volumes"][0]["tmpfs"]["mode"], 0o1777);
        stack.with(stdout(&validate(&manifest, &["--print"]).await));
    }
}

#[tokio::test]
async fn print_also_says_what_an_apply_uses() {
    let stack = Stack::new();
    let manifest = stack.with(
        "services: {db: {image: a, ports: ['127.0.0.1:81:80'], volumes: ['data:/data', './out:/out']}}\nvolumes: {data: {}}",
    );
    let text = validate(&manifest, &["--print"]).await;
    let (document, plan) = text.split_once("[stderr]").expect(&text);
    assert!(document.contains("name: shop_data"), "{text}");
    for line in [
        "mount db:/data: the volume jaco_shop_data",
        "mount db:/out: the volume",
        "port 127.0.0.1:81/tcp: db:80",
    ] {
        assert!(plan.contains(line), "{text}");
    }
}

#[tokio::test]
async fn a_valid_file_that_would_not_run_gets_a_warning() {
    let stack = Stack::new();
    std::fs::create_dir(stack.path("data")).unwrap();
    std::fs::write(stack.path("data/db.bin"), vec![1; 17 << 20]).unwrap();
    for (service, expected) in [
        ("volumes: ['./config.yaml:/config.yaml']", ["would fail", "config.yaml"]),
        ("volumes: ['./data:/data']", ["would fail", "16 MiB"]),
        ("profiles: [tools]", ["nothing runs", "--profile"]),
    ] {
        let manifest = stack.with(&format!("services: {{app: {{image: a, {service}}}}}"));
        let text = validate(&manifest, &[]).await;
        assert_eq!(stdout(&text), "shop is valid\n");
        assert!(expected.iter().all(|part| text.contains(part)), "{text}");
        assert!(!text.contains("empty volumes"), "{text}");
    }
}
