//! Compresses lists and exports with gzip, for the clients that accept it.
//!
//! A response is compressed only if its handler marks it as [`compressible`]. A response with an
//! entity tag is never compressed here, because a strong tag stands for exactly one encoding.
//!
//! The layer of `tower-http` does not fit, because the memory of its encoder would not be counted.

use std::{io::Write as _, mem};

use axum::{
    BoxError,
    body::{Body, BodyDataStream, Bytes, HttpBody},
    http::{HeaderMap, HeaderValue, header},
    response::Response,
};
use flate2::{Compression, write::GzEncoder};
use futures_util::{TryStreamExt as _, stream};

/// An upper bound for the memory of one encoder: its window, its tables and its output.
pub(crate) const ENCODER_BYTES: usize = 512 * 1_024;
/// A smaller body fits in one packet without compression.
const MIN_BODY_BYTES: u64 = 1_024;
/// Other tasks get their turn after this much input.
const STEP_BYTES: usize = 32 * 1_024;
/// Higher levels take much more CPU time, and save few bytes.
const LEVEL: u32 = 4;

/// The extension of a response that may be compressed.
#[derive(Clone, Copy)]
struct Compressible;

/// Allows the server to compress `response`. It must contain no secret, because the compressed
/// size can reveal one (the BREACH attack). It must not be a live stream, because the encoder
/// delays data.
#[must_use]
pub fn compressible(mut response: Response) -> Response {
    response.extensions_mut().insert(Compressible);
    response
}

/// The values of the request header `Accept-Encoding`. They are parsed on demand, because most
/// responses are not compressible.
pub struct AcceptEncoding(Vec<HeaderValue>);

impl AcceptEncoding {
    /// Copies the values, so the request can be dropped.
    #[must_use]
    pub fn from_headers(headers: &HeaderMap) -> Self {
        let values = headers.get_all(header::ACCEPT_ENCODING);
        Self(values.iter().cloned().collect())
    }

    /// Returns true if the client allows gzip, and does not prefer `identity` (RFC 9110, section
    /// 12.5.3).
    #[must_use]
    pub fn accepts_gzip(&self) -> bool {
        let weight_of = |coding: &str| self.weight(coding).or_else(|| self.weight("*"));
        weight_of("gzip")
            .is_some_and(|gzip| gzip > 0.0 && gzip >= weight_of("identity").unwrap_or(0.0))
    }

    /// Returns the q-value of `coding`, if it is listed. An invalid one counts as 0.
    fn weight(&self, coding: &str) -> Option<f32> {
        let (_, parameter) = self
            .0
            .iter()
            .flat_map(|value| value.to_str().unwrap_or_default().split(','))
            .map(|element| element.split_once(';').unwrap_or((element, "q=1")))
            .find(|(name, _)| name.trim().eq_ignore_ascii_case(coding))?;
        match parameter.trim().split_once('=') {
            Some(("q" | "Q", number)) => Some(number.parse().unwrap_or(0.0)),
            _ => Some(0.0),
        }
    }
}

/// Returns true if `response` should be compressed. Adds `Vary` if that can depend on the client.
pub(crate) fn negotiate(response: &mut Response, accepted: &AcceptEncoding) -> bool {
    if response.extensions().get::<Compressible>().is_none()
        || response.headers().contains_key(header::ETAG)
    {
        return false;
    }
    let vary = HeaderValue::from_static("Accept-Encoding");
    response.headers_mut().append(header::VARY, vary);
    let size = HttpBody::size_hint(response.body()).exact();
    size.is_none_or(|bytes| bytes >= MIN_BODY_BYTES) && accepted.accepts_gzip()
}

/// Compresses the body while the client reads it. If the body fails, the response is cut off
/// before the gzip trailer.
pub(crate) fn compress(mut response: Response) -> Response {
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.remove(header::CONTENT_LENGTH);
    response.map(|body| {
        let compressor = Compressor {
            source: body.into_data_stream(),
            input: Bytes::new(),
            encoder: GzEncoder::new(Vec::new(), Compression::new(LEVEL)),
            is_finished: false,
        };
        Body::from_stream(stream::try_unfold(compressor, Compressor::next_chunk))
    })
}

struct Compressor {
    /// The plain body. It owns the memory reservation, so it stays until the last chunk is sent.
    source: BodyDataStream,
    /// The part of the last frame that is not compressed yet.
    input: Bytes,
    encoder: GzEncoder<Vec<u8>>,
    is_finished: bool,
}

impl Compressor {
    async fn next_chunk(mut self) -> Result<Option<(Vec<u8>, Self)>, BoxError> {
        while !self.is_finished {
            if !self.input.is_empty() {
                let step = self.input.split_to(self.input.len().min(STEP_BYTES));
                self.encoder.write_all(&step)?;
                tokio::task::yield_now().await;
            } else if let Some(frame) = self.source.try_next().await? {
                self.input = frame;
            } else {
                self.encoder.try_finish()?;
                self.is_finished = true;
            }
            let chunk = mem::take(self.encoder.get_mut());
            if !chunk.is_empty() {
                return Ok(Some((chunk, self)));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use axum::body::to_bytes;

    use super::*;

    #[tokio::test]
    async fn a_body_that_fails_is_cut_off() {
        let frames = stream::iter([Ok("first"), Err(io::Error::other("damaged"))]);
        let response = compress(Response::new(Body::from_stream(frames)));
        assert!(to_bytes(response.into_body(), usize::MAX).await.is_err());
    }

    #[test]
    fn a_response_with_a_tag_is_not_compressed() {
        let gzip = AcceptEncoding(vec![HeaderValue::from_static("gzip")]);
        let mut response = compressible(Response::new(Body::from("a".repeat(2_000))));
        assert!(negotiate(&mut response, &gzip));
        let tag = HeaderValue::from_static("\"a\"");
        response.headers_mut().insert(header::ETAG, tag);
        assert!(!negotiate(&mut response, &gzip));
    }
}
