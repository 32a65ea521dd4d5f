//! The range of fencing tokens.

/// All fencing tokens are below this number, so that they are exact in JSON.
pub const TOKEN_LIMIT: u64 = 1 << 53;
