//! The tokens that clients and other nodes send back: positions, versions, session tokens and cuts.
//! Also invitations, and the requests that use them.

use grapevine_model::{Cut, EntityVersion, SessionToken, Since};
use grapevine_secret::{Invitation, JoinRequest};

pub(super) fn run(bytes: &[u8]) {
    if let Some(request) = JoinRequest::from_bytes(bytes) {
        assert_eq!(request.to_bytes().as_slice(), bytes);
    }
    let Ok(text) = core::str::from_utf8(bytes) else {
        return;
    };
    if let Ok(invitation) = Invitation::parse(text) {
        let again = Invitation::parse(&invitation.reveal());
        assert_eq!(again.as_ref(), Ok(&invitation));
    }
    if let Ok(cut) = Cut::from_text(text) {
        let again = Cut::from_text(&cut.to_text());
        assert_eq!(again.as_ref(), Ok(&cut));
    }
    if let Ok(since) = Since::from_text(text) {
        let again = Since::from_text(&since.to_text());
        assert_eq!(again.as_ref(), Ok(&since));
    }
    if let Ok(version) = EntityVersion::from_text(text) {
        let again = EntityVersion::from_text(&version.to_text());
        assert_eq!(again.as_ref(), Ok(&version));
    }
    if let Ok(token) = SessionToken::from_text(text) {
        let again = SessionToken::from_text(&token.to_text());
        assert_eq!(again.as_ref(), Ok(&token));
    }
}
