//! Reads the first message of a client that encrypts its connection.

use rustls::server::Acceptor;

/// The longest first message that is read, in bytes.
pub const HELLO_BYTES_MAX: usize = 16 * 1024;

/// What a client says before anything is encrypted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hello {
    /// More bytes are needed.
    Incomplete,
    /// It speaks HTTP/1.1, and not HTTP/2.
    OffersHttp1,
    /// Another protocol, or none that it names.
    Other,
}

/// Reads all bytes that a client has sent so far.
pub fn hello(mut said: &[u8]) -> Hello {
    let is_full = said.len() >= HELLO_BYTES_MAX;
    let mut acceptor = Acceptor::default();
    while !said.is_empty() {
        if acceptor.read_tls(&mut said).is_err() {
            return Hello::Other;
        }
        match acceptor.accept() {
            Ok(Some(accepted)) => {
                let hello = accepted.client_hello();
                let offers = |name: &[u8]| hello.alpn().into_iter().flatten().any(|it| it == name);
                return match offers(b"http/1.1") && !offers(b"h2") {
                    true => Hello::OffersHttp1,
                    false => Hello::Other,
                };
            }
            Ok(None) => {}
            // The handshake says what is wrong.
            Err(_) => return Hello::Other,
        }
    }
    match is_full {
        true => Hello::Other,
        false => Hello::Incomplete,
    }
}
