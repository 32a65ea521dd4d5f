//! Advice that the errors of both servers and clients give.

/// The ways to get a certificate that our clients accept.
pub const NEW_CERTIFICATE: &str = "create one with `grapevine cert new --host HOST`, or give \
    `openssl req -x509` the options `-addext basicConstraints=CA:FALSE -addext \
    subjectAltName=DNS:HOST`";

/// Says when a node is accepted again whose data has times that are `excess_ms` too far ahead.
#[must_use]
pub fn clock_lead(excess_ms: u64) -> String {
    let minutes = excess_ms.div_ceil(60_000);
    let (days, hours) = (minutes / (24 * 60), minutes / 60 % 24);
    let wait = match (days, hours) {
        (0, 0) => format!("{minutes} min"),
        (0, _) => format!("{hours} h {} min", minutes % 60),
        _ => format!("{days} d {hours} h"),
    };
    // A repair gives the writes new times, and needs somebody at the machine.
    let repair = if days > 0 {
        ", or at once if you stop it and run `grapevine repair-clock` there"
    } else {
        ""
    };
    format!("it is accepted again by itself in {wait}{repair}")
}
