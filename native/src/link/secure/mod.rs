//! Mutual TLS 1.3 with a key that both hosts share. The cipher suite, key exchange and signature scheme are fixed.
//! Resumption, early data and tickets are disabled, so a recorded session cannot be replayed.
//!
//! The handshake blocks in a listener or dialer thread. The established stream is nonblocking.

mod key;
mod pin;
mod sender;
mod session;
mod stream;

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, TcpStream};
use std::sync::Arc;
use std::time::Instant;

use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::{self, cipher_suite::TLS13_AES_128_GCM_SHA256 as SUITE};
use rustls::pki_types::ServerName;
use rustls::server::{AlwaysResolvesServerRawPublicKeys, NoServerSessionStorage};
use rustls::version::TLS13;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, ClientConnection, Connection, Error,
    ServerConfig, ServerConnection,
};

use self::pin::{KeyMismatch, Pin};
use super::LinkError;
use super::blocking::{FRAME_BYTE, drain, first_byte, is_timeout, remaining};

#[cfg(test)]
pub(super) use key::tests::key_file;
pub use key::{Key, KeyError};
pub use stream::SecureStream;

/// Why TLS failed.
#[derive(Debug, thiserror::Error)]
pub enum SecureError {
    /// The peer has a different key.
    #[error(
        "sync keys differ: copy the key file from one host to the other (peer {theirs}, local {ours})"
    )]
    KeyMismatch {
        /// Fingerprint of the peer's key.
        theirs: String,
        /// Fingerprint of the local key.
        ours: String,
    },
    /// The peer has refused our key.
    #[error(
        "the peer rejected the local sync key: copy the key file from one host to the other (local {ours})"
    )]
    KeyRefused {
        /// Fingerprint of the local key.
        ours: String,
    },
    /// The peer disconnected during the handshake.
    #[error(
        "the peer disconnected during the TLS handshake: check its log; it may lack the sync key or run an older Kemari \
         without TLS"
    )]
    HungUp,
    /// The peer replied in plaintext.
    #[error("the peer does not use TLS")]
    WithoutTls,
    /// Any other TLS error.
    #[error("TLS failed")]
    Tls(#[source] Error),
}

impl SecureError {
    fn new(error: Error, key: &Key) -> Self {
        let ours = key.fingerprint().to_owned();
        match error {
            Error::InvalidCertificate(CertificateError::Other(other))
                if other.0.downcast_ref::<KeyMismatch>().is_some() =>
            {
                let theirs = other.0.downcast_ref::<KeyMismatch>();
                let theirs = theirs.map(|foreign| foreign.theirs.clone());
                Self::KeyMismatch {
                    theirs: theirs.unwrap_or_default(),
                    ours,
                }
            }
            Error::AlertReceived(AlertDescription::CertificateUnknown) => Self::KeyRefused { ours },
            other => Self::Tls(other),
        }
    }
}

/// Performs the client side of the TLS handshake.
///
/// # Errors
/// [`LinkError`] if the handshake fails or `deadline` passes.
pub fn connect(socket: &TcpStream, key: Key, deadline: Instant) -> Result<SecureStream, LinkError> {
    let provider = provider();
    let resolver = AlwaysResolvesClientRawPublicKeys::new(Arc::clone(&key.certified));
    let pin = Pin::new(key.clone(), provider.signature_verification_algorithms);
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .map_err(SecureError::Tls)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(pin))
        .with_client_cert_resolver(Arc::new(resolver));
    config.resumption = Resumption::disabled();
    config.enable_early_data = false;
    // Only the key is verified. rustls sends no SNI for an IP address.
    let name = ServerName::from(IpAddr::from(Ipv4Addr::UNSPECIFIED));
    let client = ClientConnection::new(Arc::new(config), name).map_err(SecureError::Tls)?;
    run_handshake(socket, client.into(), key, deadline)
}

/// Performs the server side of the TLS handshake.
///
/// # Errors
/// [`LinkError`] if the handshake fails or `deadline` passes.
pub fn accept(socket: &TcpStream, key: Key, deadline: Instant) -> Result<SecureStream, LinkError> {
    let provider = provider();
    let resolver = AlwaysResolvesServerRawPublicKeys::new(Arc::clone(&key.certified));
    let pin = Pin::new(key.clone(), provider.signature_verification_algorithms);
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .map_err(SecureError::Tls)?
        .with_client_cert_verifier(Arc::new(pin))
        .with_cert_resolver(Arc::new(resolver));
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.max_early_data_size = 0;
    let server = ServerConnection::new(Arc::new(config)).map_err(SecureError::Tls)?;
    run_handshake(socket, server.into(), key, deadline)
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider {
        cipher_suites: vec![SUITE],
        kx_groups: vec![ring::kx_group::X25519],
        ..ring::default_provider()
    })
}

fn run_handshake(
    socket: &TcpStream,
    mut tls: Connection,
    key: Key,
    deadline: Instant,
) -> Result<SecureStream, LinkError> {
    let mut has_received = false;
    loop {
        while tls.wants_write() {
            socket.set_write_timeout(Some(remaining(deadline)?))?;
            match tls.write_tls(&mut &*socket) {
                Ok(_) => {}
                Err(error) if is_timeout(&error) => _ = remaining(deadline)?,
                Err(error) => return Err(error.into()),
            }
        }
        if !tls.is_handshaking() {
            return Ok(SecureStream::new(socket.try_clone()?, tls, key));
        }
        // Only the connection's first byte identifies plaintext. Later reads can start with any byte.
        if !has_received {
            match first_byte(socket, deadline) {
                Ok(FRAME_BYTE) => return Err(SecureError::WithoutTls.into()),
                Ok(_) => has_received = true,
                Err(error) => return Err(or_hung_up(error)),
            }
        }
        socket.set_read_timeout(Some(remaining(deadline)?))?;
        match tls.read_tls(&mut &*socket) {
            Ok(0) => return Err(SecureError::HungUp.into()),
            Ok(_) => {}
            Err(error) if is_timeout(&error) => _ = remaining(deadline)?,
            Err(error) => return Err(or_hung_up(error.into())),
        }
        if let Err(error) = tls.process_new_packets() {
            send_alert(socket, &mut tls, deadline);
            return Err(SecureError::new(error, &key).into());
        }
    }
}

fn or_hung_up(error: LinkError) -> LinkError {
    match error {
        LinkError::Closed => SecureError::HungUp.into(),
        LinkError::Io(error) if error.kind() == ErrorKind::ConnectionReset => {
            SecureError::HungUp.into()
        }
        other => other,
    }
}

/// Sends the pending TLS alert and drains the socket. Closing with unread data would reset the connection and could drop the
/// alert.
fn send_alert(socket: &TcpStream, tls: &mut Connection, deadline: Instant) {
    let sent = remaining(deadline).and_then(|remaining| {
        socket.set_write_timeout(Some(remaining))?;
        while tls.wants_write() {
            tls.write_tls(&mut &*socket)?;
        }
        Ok(())
    });
    if sent.is_ok() {
        drain(socket, deadline);
    }
}
