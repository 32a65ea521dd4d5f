//! The bytes of a Redis client. The commands must be the same however the bytes are cut into
//! pieces.

use grapevine_redis::{CommandLimits, Decoder, ProtocolError};

const LIMITS: CommandLimits = CommandLimits {
    arguments: 1_000,
    argument_bytes: 10_000,
    command_bytes: 20_000,
};

type Commands = Vec<Vec<Vec<u8>>>;

pub(super) fn run(bytes: &[u8]) {
    let whole = read(bytes, bytes.len().max(1));
    for piece in [1, 7] {
        assert_eq!(read(bytes, piece), whole, "in pieces of {piece}");
    }
}

/// Returns the commands, and the error that ended them.
fn read(bytes: &[u8], piece: usize) -> (Commands, Option<ProtocolError>) {
    let mut decoder = Decoder::new(LIMITS);
    let mut commands = Vec::new();
    for piece in bytes.chunks(piece) {
        decoder.space(piece.len()).extend_from_slice(piece);
        loop {
            match decoder.next_command() {
                Ok(Some(command)) => {
                    assert!((1..=LIMITS.arguments).contains(&command.len()));
                    commands.push(command.iter().map(|argument| argument.to_vec()).collect());
                }
                Ok(None) => break,
                Err(error) => return (commands, Some(error)),
            }
        }
    }
    (commands, None)
}
