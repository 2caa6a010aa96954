//! Creates the certificate of a server on the switch.

use std::{
    fs,
    net::Ipv4Addr,
    path::{Path, PathBuf},
};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use crate::{HarnessError, Result};

/// The PEM files of a server.
#[derive(Debug, Clone)]
pub(crate) struct ServerIdentity {
    /// The root certificate that clients must trust.
    pub(crate) root: PathBuf,
    /// The server's certificate.
    pub(crate) chain: PathBuf,
    /// The server's key.
    pub(crate) key: PathBuf,
}

impl ServerIdentity {
    /// Creates a certificate for a server at this address and writes the files to `directory`.
    pub(crate) fn make(directory: &Path, at: Ipv4Addr) -> Result<Self> {
        fs::create_dir_all(directory).map_err(HarnessError::file("create", directory))?;
        let (root, chain, key) = made(at).map_err(HarnessError::Certificate)?;
        let write = |name: &str, text: &str| {
            let path = directory.join(name);
            fs::write(&path, text).map_err(HarnessError::file("write", &path))?;
            Ok(path)
        };
        Ok(Self {
            root: write("root.pem", &root)?,
            chain: write("cert.pem", &chain)?,
            key: write("key.pem", &key)?,
        })
    }
}

fn made(at: Ipv4Addr) -> Result<(String, String, String), rcgen::Error> {
    let mut params = CertificateParams::new(Vec::new())?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    // OpenSSL takes a certificate with the name of its issuer for self-signed.
    params.distinguished_name.push(rcgen::DnType::CommonName, "Test CA");
    let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
    let key = KeyPair::generate()?;
    let leaf = CertificateParams::new([at.to_string()])?.signed_by(&key, &issuer)?;
    Ok((issuer.pem(), leaf.pem(), key.serialize_pem()))
}
