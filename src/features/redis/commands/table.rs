//! All commands: their names, how many arguments they take, and what runs them.

use bytes::Bytes;

use super::{expiry, hashes, keys, multi, scripts, server_info, sets};
use crate::{
    connection::{
        client::{Client, unknown_subcommand},
        pipeline::{CommandIndex, Plan},
    },
    protocol::reply::{RedisError, Reply},
    pubsub::channels,
};

/// A command.
pub(crate) struct CommandSpec {
    /// The name in lower case.
    pub(crate) name: &'static str,
    /// The number of arguments with the name; if it is negative, at least so many.
    pub(crate) arity: i8,
    /// The command's kind of access to data.
    pub(crate) access: Access,
    /// The indices of the keys among the arguments: the first, the last (from the end, if it is
    /// negative) and the step.
    pub(crate) keys: [i8; 3],
    pub(crate) run: Run,
}

/// A kind of access to data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// It touches no data, and needs no access token.
    NoLogin,
    /// It touches no data, but needs an access token.
    NoData,
    /// It reads.
    Read,
    /// It adds something, and changes nothing else.
    Add,
    /// It changes data.
    Write,
}

/// Runs a command that needs no data.
type Handler = fn(&mut Client, &[Bytes]) -> Result<Reply, RedisError>;

/// How a command runs.
#[derive(Clone, Copy)]
pub(crate) enum Run {
    /// It reads or changes data. All such commands that have arrived share one commit.
    Data(fn(&Client, &[Bytes]) -> Result<Plan, RedisError>),
    /// It needs only what the connection knows.
    Own(Handler),
    /// The same, but the commands before it are answered first.
    OwnAfterOthers(Handler),
    /// It takes its time. The commands before it are answered first.
    Alone(Alone),
}

/// The commands that take their time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Alone {
    Scan,
    Keys,
    DbSize,
    HashScan,
    SetScan,
    Members,
    Flush,
    Info,
    PubSub,
    Exec,
    Wait,
    Subscribe,
}

const fn data(
    name: &'static str,
    arity: i8,
    access: Access,
    keys: [i8; 3],
    plan: fn(&Client, &[Bytes]) -> Result<Plan, RedisError>,
) -> CommandSpec {
    let spec = other(name, arity, access, Run::Data(plan));
    CommandSpec { keys, ..spec }
}

const fn other(name: &'static str, arity: i8, access: Access, run: Run) -> CommandSpec {
    CommandSpec {
        name,
        arity,
        access,
        keys: [0; 3],
        run,
    }
}

const fn own(name: &'static str, arity: i8, handler: Handler) -> CommandSpec {
    other(name, arity, Access::NoData, Run::Own(handler))
}

/// A command that can change who the client is.
const fn login(name: &'static str, arity: i8, handler: Handler) -> CommandSpec {
    other(name, arity, Access::NoLogin, Run::OwnAfterOthers(handler))
}

const ONE: [i8; 3] = [1, 1, 1];
const TWO: [i8; 3] = [1, 2, 1];
const ALL: [i8; 3] = [1, -1, 1];
const PAIRS: [i8; 3] = [1, -1, 2];
const NONE: [i8; 3] = [0; 3];

/// All commands, the most frequent first.
pub(crate) static COMMANDS: &[CommandSpec] = &[
    data("get", 2, Access::Read, ONE, keys::get),
    data("set", -3, Access::Write, ONE, keys::set),
    data("mget", -2, Access::Read, ALL, keys::mget),
    data("mset", -3, Access::Write, PAIRS, keys::mset),
    data("del", -2, Access::Write, ALL, keys::del),
    data("unlink", -2, Access::Write, ALL, keys::del),
    data("exists", -2, Access::Read, ALL, keys::exists),
    data("setex", 4, Access::Write, ONE, keys::setex),
    data("psetex", 4, Access::Write, ONE, keys::setex),
    data("getex", -2, Access::Write, ONE, expiry::getex),
    data("getdel", 2, Access::Write, ONE, keys::getdel),
    data("incr", 2, Access::Add, ONE, keys::incr),
    data("incrby", 3, Access::Add, ONE, keys::incr),
    data("decr", 2, Access::Write, ONE, keys::decr),
    data("decrby", 3, Access::Write, ONE, keys::decr),
    data("strlen", 2, Access::Read, ONE, keys::strlen),
    data("append", 3, Access::Write, ONE, keys::append),
    data("expire", -3, Access::Write, ONE, expiry::expire),
    data("pexpire", -3, Access::Write, ONE, expiry::expire),
    data("expireat", -3, Access::Write, ONE, expiry::expire),
    data("pexpireat", -3, Access::Write, ONE, expiry::expire),
    data("persist", 2, Access::Write, ONE, expiry::persist),
    data("ttl", 2, Access::Read, ONE, expiry::ttl),
    data("pttl", 2, Access::Read, ONE, expiry::ttl),
    data("type", 2, Access::Read, ONE, keys::type_of),
    data("hget", 3, Access::Read, ONE, hashes::hget),
    data("hset", -4, Access::Write, ONE, hashes::hset),
    data("hmget", -3, Access::Read, ONE, hashes::hmget),
    data("hgetall", 2, Access::Read, ONE, hashes::hgetall),
    data("hdel", -3, Access::Write, ONE, hashes::hdel),
    data("hexists", 3, Access::Read, ONE, hashes::hexists),
    data("hlen", 2, Access::Read, ONE, hashes::hlen),
    data("hkeys", 2, Access::Read, ONE, hashes::hkeys),
    data("hvals", 2, Access::Read, ONE, hashes::hvals),
    data("hincrby", 4, Access::Write, ONE, hashes::hincrby),
    other("hscan", -3, Access::Read, Run::Alone(Alone::HashScan)),
    data("sadd", -3, Access::Write, ONE, sets::sadd),
    data("srem", -3, Access::Write, ONE, sets::srem),
    data("sismember", 3, Access::Read, ONE, sets::sismember),
    data("smismember", -3, Access::Read, ONE, sets::smismember),
    data("scard", 2, Access::Read, ONE, sets::scard),
    other("smembers", 2, Access::Read, Run::Alone(Alone::Members)),
    other("sscan", -3, Access::Read, Run::Alone(Alone::SetScan)),
    data("publish", 3, Access::Add, NONE, channels::publish),
    data("setnx", 3, Access::Write, ONE, keys::msetnx),
    data("msetnx", -3, Access::Write, PAIRS, keys::msetnx),
    data("getset", 3, Access::Write, ONE, keys::getset),
    data("getrange", 4, Access::Read, ONE, keys::getrange),
    data("setrange", 4, Access::Write, ONE, keys::setrange),
    data("touch", -2, Access::Read, ALL, keys::exists),
    data("expiretime", 2, Access::Read, ONE, expiry::ttl),
    data("pexpiretime", 2, Access::Read, ONE, expiry::ttl),
    data("hmset", -4, Access::Write, ONE, hashes::hmset),
    data("hsetnx", 4, Access::Write, ONE, hashes::hsetnx),
    data("hstrlen", 3, Access::Read, ONE, hashes::hstrlen),
    data("hrandfield", -2, Access::Read, ONE, hashes::hrandfield),
    data("srandmember", -2, Access::Read, ONE, sets::srandmember),
    data("spop", -2, Access::Write, ONE, sets::spop),
    data("sinter", -2, Access::Read, ALL, sets::combine),
    data("sunion", -2, Access::Read, ALL, sets::combine),
    data("sdiff", -2, Access::Read, ALL, sets::combine),
    data("sinterstore", -3, Access::Write, ALL, sets::combine),
    data("sunionstore", -3, Access::Write, ALL, sets::combine),
    data("sdiffstore", -3, Access::Write, ALL, sets::combine),
    data("smove", 4, Access::Write, TWO, sets::smove),
    data("rename", 3, Access::Write, TWO, keys::rename),
    data("renamenx", 3, Access::Write, TWO, keys::rename),
    data("copy", -3, Access::Write, TWO, keys::copy),
    other("flushdb", -1, Access::Write, Run::Alone(Alone::Flush)),
    other("flushall", -1, Access::Write, Run::Alone(Alone::Flush)),
    other("pubsub", -2, Access::Read, Run::Alone(Alone::PubSub)),
    other("scan", -2, Access::Read, Run::Alone(Alone::Scan)),
    other("keys", 2, Access::Read, Run::Alone(Alone::Keys)),
    other("dbsize", 1, Access::Read, Run::Alone(Alone::DbSize)),
    other("subscribe", -2, Access::Read, Run::Alone(Alone::Subscribe)),
    other("psubscribe", -2, Access::Read, Run::Alone(Alone::Subscribe)),
    own("unsubscribe", -1, channels::unsubscribe),
    own("punsubscribe", -1, channels::unsubscribe),
    own("multi", 1, multi::multi),
    other("exec", 1, Access::NoData, Run::Alone(Alone::Exec)),
    other("wait", 3, Access::NoData, Run::Alone(Alone::Wait)),
    own("discard", 1, multi::discard),
    own("watch", -2, multi::watch),
    own("unwatch", 1, multi::unwatch),
    own("ping", -1, server_info::ping),
    own("echo", 2, server_info::echo),
    own("select", 2, server_info::select),
    own("time", 1, server_info::time),
    other("info", -1, Access::NoData, Run::Alone(Alone::Info)),
    own("config", -2, server_info::config),
    own("command", -1, command),
    own("client", -2, Client::client),
    login("auth", -2, Client::auth),
    login("hello", -1, Client::hello),
    login("reset", 1, Client::reset),
    other("quit", -1, Access::NoLogin, Run::Own(Client::quit)),
    // A browser sends this first when a web page makes it send something here.
    other("post", -1, Access::NoLogin, Run::Own(Client::foreign)),
    other("host:", -1, Access::NoLogin, Run::Own(Client::foreign)),
    data("eval", -1, Access::Add, NONE, scripts::eval),
    // These names are here for a clear error.
    data("evalsha", -1, Access::NoData, NONE, scripts::refuse),
    data("eval_ro", -1, Access::NoData, NONE, scripts::refuse),
    data("evalsha_ro", -1, Access::NoData, NONE, scripts::refuse),
    data("script", -1, Access::NoData, NONE, scripts::refuse),
    data("fcall", -1, Access::NoData, NONE, scripts::refuse),
    data("fcall_ro", -1, Access::NoData, NONE, scripts::refuse),
    data("function", -1, Access::NoData, NONE, scripts::refuse),
];

/// Finds the command with this name.
pub(crate) fn find(name: &[u8]) -> Option<CommandIndex> {
    let is_it = |command: &CommandSpec| command.name.as_bytes().eq_ignore_ascii_case(name);
    COMMANDS.iter().position(is_it)
}

impl CommandSpec {
    /// Returns true if the command reads or changes keys. Channels belong to no database.
    pub(crate) fn uses_database(&self) -> bool {
        !matches!(self.access, Access::NoLogin | Access::NoData)
            && !matches!(self.name, "publish" | "subscribe" | "psubscribe" | "pubsub")
    }

    /// Checks the number of arguments, with the name.
    pub(crate) fn accepts_arity(&self, arguments: usize) -> bool {
        let expected = usize::from(self.arity.unsigned_abs());
        if self.arity < 0 {
            arguments >= expected
        } else {
            arguments == expected
        }
    }
}

/// `COMMAND`, `COMMAND COUNT`, `COMMAND INFO` and `COMMAND DOCS`. There are no texts for the last
/// one.
fn command(_: &mut Client, arguments: &[Bytes]) -> Result<Reply, RedisError> {
    let Some(subcommand) = arguments.get(1) else {
        return Ok(Reply::Array(COMMANDS.iter().map(described).collect()));
    };
    let names = &arguments[2..];
    match subcommand.to_ascii_lowercase().as_slice() {
        b"count" => Ok(Reply::count(COMMANDS.len())),
        b"docs" => Ok(Reply::Map(Vec::new())),
        b"info" if names.is_empty() => Ok(Reply::Array(COMMANDS.iter().map(described).collect())),
        b"info" => {
            let found = names.iter().map(|name| find(name));
            let found = found
                .map(|found| found.map_or(Reply::Nothing, |index| described(&COMMANDS[index])));
            Ok(Reply::Array(found.collect()))
        }
        _ => Err(unknown_subcommand("COMMAND", subcommand)),
    }
}

fn described(command: &CommandSpec) -> Reply {
    let flags = match command.access {
        Access::Read => vec![Reply::Status("readonly")],
        Access::Add | Access::Write => vec![Reply::Status("write")],
        Access::NoLogin => vec![Reply::Status("no_auth")],
        Access::NoData => Vec::new(),
    };
    let mut described = vec![
        command.name.into(),
        Reply::Integer(command.arity.into()),
        Reply::Array(flags),
    ];
    described.extend(command.keys.map(|index| Reply::Integer(index.into())));
    // Access categories, tips, key specifications and subcommands.
    described.extend([const { Reply::Array(Vec::new()) }; 4]);
    Reply::Array(described)
}
