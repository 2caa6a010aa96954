//! Decrypts files with the real `sops`, if it and `age-keygen` are installed.

use std::{fs, path::Path, process::Command, sync::Arc};

use jaco_client::file_system::FileSystem as _;
use jaco_git::{CommitFiles, testing::FakeForge};

fn run(command: &mut Command) -> Option<String> {
    String::from_utf8(command.output().ok()?.stdout).ok()
}

fn read(name: &str, content: &str, key: Result<String, &'static str>) -> Result<String, String> {
    let forge = FakeForge::default();
    forge.push("main", &[(name, content)]);
    let files = CommitFiles::new(Arc::new(forge.open("main", u64::MAX).unwrap()), "shop", key);
    let plain = files.read(Path::new(name), u64::MAX).map_err(|error| error.to_string())?;
    Ok(String::from_utf8(plain).unwrap())
}

#[test]
fn ciphertext_never_becomes_a_password() {
    let file = "A=ENC[AES256_GCM,data:x]\nsops_lastmodified=1\nsops_mac=ENC[AES256_GCM,data:y]\n";
    assert_eq!(read(".env", file, Err("no key")).unwrap_err(), "it is encrypted with SOPS: no key");
}

#[test]
fn every_format_is_decrypted_whatever_its_name_and_line_ends() {
    let create_key = || run(&mut Command::new("age-keygen"));
    let (Some(key), Some(_)) = (create_key(), run(Command::new("sops").arg("--help"))) else {
        eprintln!("skipped: sops or age-keygen is not installed");
        return;
    };
    let recipient = key.split_whitespace().find(|word| word.starts_with("age1")).unwrap();
    let directory = tempfile::tempdir().unwrap();

    for (original, name, plain) in [
        ("a.env", ".env.production", "A=secret\n"),
        ("a.yaml", "a.yaml", "a: secret\n"),
        ("a.ini", "a.ini", "[a]\nb = secret\n"),
        ("a.json", "a.json", "{\n\t\"a\": \"secret\"\n}\n"),
        ("a.txt", "a.txt", "secret\r\n"),
    ] {
        let path = directory.path().join(original);
        fs::write(&path, plain).unwrap();
        let encrypted =
            run(Command::new("sops").args(["-e", "--age", recipient]).arg(path)).unwrap();
        for content in [encrypted.replace('\n', "\r\n"), encrypted.clone()] {
            assert_eq!(read(name, &content, Ok(key.clone())).as_deref(), Ok(plain));
        }
        let refusal = read(name, &encrypted, Ok(create_key().unwrap())).unwrap_err();
        assert!(refusal.contains("not among its recipients"), "{refusal}");
    }
}
