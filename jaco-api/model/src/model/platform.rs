//! Compares platforms such as `linux/amd64`.

/// Returns whether an image for `wanted` (`linux/arm64`, `linux/arm/v7`) runs on this platform. An unknown platform, which is
/// empty, is accepted. Variants such as `/v8` are not compared.
#[must_use]
pub fn runs_on(wanted: &str, platform: &str) -> bool {
    if platform.is_empty() {
        return true;
    }
    let (wanted_os, wanted_architecture) = split(wanted);
    let (os, architecture) = split(platform);
    let same = canonical_architecture(wanted_architecture) == canonical_architecture(architecture);
    wanted_os.eq_ignore_ascii_case(os) && (wanted_architecture.is_empty() || same)
}

/// Splits `linux/arm64/v8` into operating system and architecture.
fn split(platform: &str) -> (&str, &str) {
    let mut parts = platform.split('/');
    (parts.next().unwrap_or_default(), parts.next().unwrap_or_default())
}

/// Returns Docker's name of an architecture. Also accepts the name that the kernel uses.
#[must_use]
pub fn canonical_architecture(name: &str) -> &str {
    match name {
        "x86_64" | "x86-64" => "amd64",
        "aarch64" => "arm64",
        "armv7l" | "armv6l" | "armhf" => "arm",
        "i386" | "i686" | "x86" => "386",
        other => other,
    }
}
