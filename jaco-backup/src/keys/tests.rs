use jaco_model::{
    error::ErrorCode,
    model::{BackupRecipient, Digest},
};
use zeroize::Zeroizing;

use super::*;

fn data_keys() -> DataKeys {
    DataKeys::from([(1, Zeroizing::new([1; 32])), (1_780_000_000, Zeroizing::new([9; 32]))])
}

fn passphrase(text: &str) -> RecoverySecret {
    RecoverySecret::Passphrase(Zeroizing::new(text.to_owned()))
}

#[test]
fn each_recipient_opens_the_keys_and_nobody_else() {
    let state = Digest::of(b"state");
    let random = RecoveryKey::generate();
    let derived = RecoveryKey::from_passphrase("correct horse battery").unwrap();
    let recipients = [random.recipient(), derived.recipient()];
    let sealed = SealedKeys::seal(&data_keys(), &recipients, &state).unwrap();
    let text = serde_json::to_string(&sealed).unwrap();
    let sealed: SealedKeys = serde_json::from_str(&text).unwrap();
    for secret in [RecoverySecret::Key(random), passphrase("correct horse battery")] {
        assert_eq!(sealed.open(&secret, &state).unwrap(), data_keys());
        let other = sealed.open(&secret, &Digest::of(b"another state")).unwrap_err();
        assert_eq!(other.code(), Some(ErrorCode::RestoreInvalid));
    }
    for secret in [RecoverySecret::Key(RecoveryKey::generate()), passphrase("correct horse")] {
        let error = sealed.open(&secret, &state).unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::RecoveryKeyWrong));
        assert!(error.to_string().contains(&recipients[0].to_string()), "{error}");
    }
    let nobody = SealedKeys::seal(&data_keys(), &[], &state).unwrap_err();
    assert_eq!(nobody.code(), Some(ErrorCode::RecoveryKeyMissing));
}

#[test]
fn both_halves_are_texts_that_cannot_be_mixed_up() {
    let key = RecoveryKey::generate();
    let secret = key.to_text();
    let public = key.recipient().to_string();
    assert_eq!(secret.parse::<RecoveryKey>().unwrap().recipient(), key.recipient());
    assert_eq!(public.parse::<BackupRecipient>().unwrap(), key.recipient());
    assert!(secret.parse::<BackupRecipient>().is_err());
    assert_eq!(public.parse::<RecoveryKey>().unwrap_err(), InvalidRecoveryKey::Public);
    assert!(!format!("{key:?}").contains(&secret["jaco-recovery-secret-".len()..]));
    for text in ["", "jaco-recovery-", "jaco-recovery-secret-12", &public[..public.len() - 1]] {
        assert!(text.parse::<RecoveryKey>().is_err() && text.parse::<BackupRecipient>().is_err());
    }
}

#[test]
fn a_passphrase_that_can_be_guessed_is_refused() {
    let short = RecoveryKey::from_passphrase("hunter2").unwrap_err();
    assert_eq!(short, InvalidRecoveryKey::ShortPassphrase);
    let derived = RecoveryKey::from_passphrase("correct horse battery").unwrap().recipient();
    assert_eq!(derived.to_string().parse::<BackupRecipient>().unwrap(), derived);
}
