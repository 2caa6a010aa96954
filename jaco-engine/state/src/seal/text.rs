//! Seals single values inside specifications that are otherwise readable, such as the options of a volume.
//!
//! A sealed value is a string too, so the specifications keep their types, and values from before 0.1.2 stay valid.

use jaco_model::model::Sealed;

use super::{Keyring, OPTION, SealError};

/// The first character of a sealed value. Neither headers nor the options of drivers can contain it.
const MARK: char = '\0';

impl Keyring {
    /// Seals a value with the active key.
    ///
    /// # Panics
    /// As [`Self::seal`].
    #[must_use]
    pub fn seal_text(&self, plain: &str) -> String {
        let sealed = serde_json::to_string(&self.seal(OPTION, plain.as_bytes()));
        format!("{MARK}{}", sealed.expect("a sealed value is a number and a string"))
    }

    /// Opens a value of [`Self::seal_text`]. Returns any other string as it is.
    ///
    /// # Errors
    /// [`SealError::UnknownKey`] or [`SealError::DoesNotOpen`].
    pub fn open_text(&self, stored: &str) -> Result<String, SealError> {
        let Some(json) = stored.strip_prefix(MARK) else { return Ok(stored.to_owned()) };
        let damaged = || SealError::DoesNotOpen { context: OPTION.to_owned() };
        let sealed: Sealed =
            jaco_model::json::decode_stored(json.as_bytes()).map_err(|_| damaged())?;
        String::from_utf8(self.open(OPTION, &sealed)?.to_vec()).map_err(|_| damaged())
    }
}
