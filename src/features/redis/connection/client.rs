//! A client: who it is, what it may do, and the commands about that.

use std::{
    net::SocketAddr,
    sync::{Arc, LazyLock},
};

use bytes::Bytes;
use grapevine_model::Role;
use grapevine_service::{
    Caller, ClientAddress, RequestId, RequestSource, ServiceError, WriteTracker,
    access::{Account, LimitKind, Principal, Refusal, SharePermit},
};
use grapevine_util::warnings::Warnings;

use super::transaction::Transaction;
use crate::{
    protocol::{
        decoder::{CommandLimits, integer},
        reply::{Protocol, RedisError, Reply},
    },
    pubsub::subscriptions::Subscriptions,
    service::RedisService,
};

/// The version of Redis whose commands and replies these are.
pub(crate) const VERSION: &str = "7.0.15";

/// The limits for a client that has no access token yet, as in Redis.
const UNKNOWN: CommandLimits = CommandLimits {
    arguments: 10,
    argument_bytes: 16_384,
    command_bytes: 65_536,
};
/// The maximum length in bytes of the name that a client gives itself. It is the author of its
/// messages.
const MAX_NAME_BYTES: usize = 256;

const NO_PASSWORD: RedisError = RedisError::new(
    "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?",
);
const NO_AUTH: RedisError = RedisError::new("NOAUTH Authentication required.");
const NO_TOKEN_YET: RedisError = RedisError::new(
    "NOAUTH this node can be reached from the network, and the cluster has no access token yet: create the first one with `grapevine token bootstrap`",
);
const HELLO_WITHOUT_AUTH: RedisError = RedisError::new(
    "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time",
);
const WRONG_PASSWORD: RedisError =
    RedisError::new("WRONGPASS invalid username-password pair or user is disabled.");
const ONLY_METRICS: RedisError = RedisError::new("NOPERM this token allows only GET /metrics");
const BAD_NAME: RedisError =
    RedisError::new("ERR Client names cannot contain spaces, newlines or special characters.");

/// A client of one connection.
pub(crate) struct Client {
    pub(crate) service: Arc<RedisService>,
    /// The number of the connection.
    id: u64,
    pub(super) address: SocketAddr,
    /// The client with its rights; `None` if it must first send an access token.
    caller: Option<Caller>,
    /// Why it was not let in.
    refused: RedisError,
    /// The writes of this connection, for the write concern and `WAIT`.
    pub(crate) tracker: WriteTracker,
    pub(crate) protocol: Protocol,
    pub(crate) name: String,
    pub(crate) transaction: Option<Transaction>,
    pub(crate) subscriptions: Subscriptions,
    /// False after a refused `SELECT`. Some clients ignore that error, and would then change or
    /// flush the keys of database 0.
    pub(crate) has_database: bool,
    /// Whether the connection ends after the replies so far.
    pub(crate) has_ended: bool,
}

impl Client {
    pub(crate) fn new(service: Arc<RedisService>, address: SocketAddr, id: u64) -> Self {
        Self {
            tracker: WriteTracker::new(service.confirmations.default_write_concern()),
            service,
            id,
            address,
            caller: None,
            refused: NO_AUTH,
            protocol: Protocol::default(),
            name: String::new(),
            transaction: None,
            subscriptions: Subscriptions::default(),
            has_database: true,
            has_ended: false,
        }
    }

    /// Checks whether the client is still let in, and whether it needs no access token.
    pub(crate) fn check_access(&mut self) {
        let is_valid = |caller: &Caller| caller.rights().check_valid().is_ok();
        if !self.caller.as_ref().is_some_and(is_valid) {
            // After an expiry or a revocation, the client can send another token.
            self.has_ended |= self
                .caller
                .as_ref()
                .is_some_and(|caller| self.service.tokens.has_blocked(caller));
            self.admit(None);
        }
    }

    /// Returns what the client may send now.
    pub(crate) fn limits(&self) -> CommandLimits {
        match self.caller {
            Some(_) => self.service.command_limits(),
            None => UNKNOWN,
        }
    }

    /// Returns true if anybody could be this client: it has no access token, or that of a public
    /// web page.
    pub(crate) fn is_public(&self) -> bool {
        self.caller()
            .ok()
            .is_none_or(|caller| caller.principal.is_public())
    }

    /// Returns the client with its rights, if it was let in.
    pub(crate) fn caller(&self) -> Result<&Caller, RedisError> {
        self.caller.as_ref().ok_or_else(|| self.refused.clone())
    }

    /// Returns the rate and the turns of the client, if it is a user.
    pub(crate) fn account(&self) -> Option<Arc<Account>> {
        self.caller.as_ref()?.account.clone()
    }

    /// Returns an empty permit for the client's share of a budget.
    pub(crate) fn share(&self, kind: LimitKind) -> SharePermit {
        self.caller
            .as_ref()
            .map_or_default(|caller| caller.limits().share(kind))
    }

    fn admit(&mut self, token: Option<&str>) {
        let source = RequestSource {
            client: ClientAddress::new(self.address, None),
            id: RequestId::Generated(self.id),
        };
        (self.caller, self.refused) = match self.service.clients.admit(token, source) {
            Ok(caller) if caller.rights().require(Role::Read).is_err() => (None, ONLY_METRICS),
            Ok(mut caller) => match caller.count_connection() {
                Ok(()) => (
                    Some(caller.with_tracker(Some(self.tracker.clone()))),
                    NO_AUTH,
                ),
                Err(error) => (None, ServiceError::from(error).into()),
            },
            Err(refusal) => (None, refused(refusal)),
        };
    }

    /// `AUTH [username] token`. The name of the user is not used.
    pub(crate) fn auth(&mut self, arguments: &[Bytes]) -> Result<Reply, RedisError> {
        let (token, has_user) = match arguments {
            [_, token] => (token, false),
            [_, _user, token] => (token, true),
            _ => return Err(RedisError::SYNTAX),
        };
        self.admit(Some(str::from_utf8(token).unwrap_or_default()));
        match self.caller()?.principal {
            Principal::Open if !has_user => Err(NO_PASSWORD),
            Principal::Open | Principal::Owner | Principal::By(_) | Principal::User(_) => {
                Ok(Reply::OK)
            }
        }
    }

    /// `HELLO [version [AUTH username token] [SETNAME name]]`.
    pub(crate) fn hello(&mut self, arguments: &[Bytes]) -> Result<Reply, RedisError> {
        let protocol = match arguments.get(1).map(|version| integer(version)) {
            None => self.protocol,
            Some(Some(2)) => Protocol::Resp2,
            Some(Some(3)) => Protocol::Resp3,
            Some(Some(_)) => return Err(RedisError::new("NOPROTO unsupported protocol version")),
            Some(None) => {
                let text = "ERR Protocol version is not an integer or out of range";
                return Err(RedisError::new(text));
            }
        };
        let mut options = arguments.get(2..).unwrap_or_default();
        let mut name = None;
        while let Some(option) = options.first() {
            options = match options {
                [_, _user, token, rest @ ..] if option.eq_ignore_ascii_case(b"auth") => {
                    self.admit(Some(str::from_utf8(token).unwrap_or_default()));
                    self.caller()?;
                    rest
                }
                [_, own, rest @ ..] if option.eq_ignore_ascii_case(b"setname") => {
                    name = Some(checked_name(own)?);
                    rest
                }
                _ => {
                    let option = String::from_utf8_lossy(option);
                    return Err(format!("ERR Syntax error in HELLO option '{option}'").into());
                }
            };
        }
        if self.caller.is_none() {
            let is_usual = self.refused == NO_AUTH;
            return Err(if is_usual {
                HELLO_WITHOUT_AUTH
            } else {
                self.refused.clone()
            });
        }
        self.protocol = protocol;
        self.name = name.unwrap_or_else(|| std::mem::take(&mut self.name));

        Ok(Reply::Map(vec![
            ("server".into(), "redis".into()),
            ("version".into(), VERSION.into()),
            ("proto".into(), Reply::Integer(protocol as i64)),
            ("id".into(), Reply::count(self.id)),
            ("mode".into(), "standalone".into()),
            ("role".into(), "master".into()),
            ("modules".into(), Reply::Array(Vec::new())),
        ]))
    }

    /// `CLIENT`, with the subcommands that clients use when they connect.
    pub(crate) fn client(&mut self, arguments: &[Bytes]) -> Result<Reply, RedisError> {
        let command = arguments[1].to_ascii_lowercase();
        match (command.as_slice(), &arguments[2..]) {
            (b"id", []) => Ok(Reply::count(self.id)),
            (b"getname", []) if self.name.is_empty() => Ok(Reply::Nothing),
            (b"getname", []) => Ok(self.name.clone().into()),
            (b"setname", [name]) => {
                self.name = checked_name(name)?;
                Ok(Reply::OK)
            }
            // The name and the version of the client's library. Nobody here asks for them.
            (b"setinfo", [_, _]) => Ok(Reply::OK),
            (b"info", []) => {
                let id = self.id;
                let address = self.address;
                let name = &self.name;
                let version = self.protocol as i64;
                let text = format!("id={id} addr={address} name={name} db=0 resp={version}\n");
                Ok(Reply::Text(text))
            }
            (b"id" | b"getname" | b"setname" | b"setinfo" | b"info", _) => Err(wrong_arguments(
                &format!("client|{}", String::from_utf8_lossy(&command)),
            )),
            _ => Err(unknown_subcommand("CLIENT", &arguments[1])),
        }
    }

    /// `RESET`: the connection is as new.
    pub(crate) fn reset(&mut self, _arguments: &[Bytes]) -> Result<Reply, RedisError> {
        self.protocol = Protocol::default();
        self.name.clear();
        self.has_database = true;
        self.transaction = None;
        self.subscriptions = Subscriptions::default();
        self.admit(None);
        Ok(Reply::Status("RESET"))
    }

    pub(crate) fn quit(&mut self, _arguments: &[Bytes]) -> Result<Reply, RedisError> {
        self.has_ended = true;
        Ok(Reply::OK)
    }

    /// Ends the connection of a browser. A web page can make it send commands here, in the body of
    /// a request.
    pub(crate) fn foreign(&mut self, _arguments: &[Bytes]) -> Result<Reply, RedisError> {
        static WARNINGS: LazyLock<Warnings> = LazyLock::new(Warnings::default);
        if let Some(repeated) = WARNINGS.due("http") {
            tracing::warn!(
                client = %self.address,
                repeated,
                "an HTTP request came to the port for Redis clients; its connection is closed"
            );
        }
        self.has_ended = true;
        Ok(Reply::Several(Vec::new()))
    }
}

fn checked_name(name: &[u8]) -> Result<String, RedisError> {
    let is_plain = name.len() <= MAX_NAME_BYTES && name.iter().all(u8::is_ascii_graphic);
    let name = str::from_utf8(name).ok().filter(|_| is_plain);
    name.map(str::to_owned).ok_or(BAD_NAME)
}

/// Returns the error for a client that was not let in.
fn refused(refusal: Refusal) -> RedisError {
    match refusal {
        Refusal::NoToken { has_tokens: true } => NO_AUTH,
        Refusal::NoToken { has_tokens: false } => NO_TOKEN_YET,
        Refusal::BadToken => WRONG_PASSWORD,
        Refusal::BadJwt(error) => format!("WRONGPASS {error}").into(),
        Refusal::NoKeys => ServiceError::no_issuer_keys().into(),
        Refusal::NotSynced => ServiceError::tokens_not_synced().into(),
        Refusal::Expired => RedisError::new("WRONGPASS this access token has expired"),
        Refusal::TooMany { wait } => {
            let seconds = wait.as_secs() + 1;
            let text = format!(
                "WRONGPASS too many attempts with bad access tokens; try again in {seconds} s"
            );
            text.into()
        }
        Refusal::Store(error) => ServiceError::from(error).into(),
    }
}

/// Returns the error for a wrong number of arguments.
pub(crate) fn wrong_arguments(command: &str) -> RedisError {
    format!("ERR wrong number of arguments for '{command}' command").into()
}

/// Returns the error for an unknown subcommand.
pub(crate) fn unknown_subcommand(command: &str, given: &[u8]) -> RedisError {
    let given = String::from_utf8_lossy(&given[..given.len().min(128)]);
    RedisError::from(format!(
        "ERR unknown subcommand '{given}'. Try {command} HELP."
    ))
    .into_refusal()
}
