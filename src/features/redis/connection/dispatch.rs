//! Checks each command, and decides where it runs: in the pipeline, in a transaction, or alone.

use std::sync::Arc;

use bytes::Bytes;
use grapevine_model::Role;

use super::{
    client::{Client, wrong_arguments},
    pipeline::{CommandIndex, Pipeline},
};
use crate::{
    commands::{
        sets,
        table::{Access, Alone, COMMANDS, CommandSpec, Run, find},
    },
    protocol::reply::{Protocol, RedisError, Reply},
};

/// The commands that a client may send with RESP2 while it is subscribed.
const SUBSCRIBED: [&str; 7] = [
    "subscribe",
    "unsubscribe",
    "psubscribe",
    "punsubscribe",
    "ping",
    "quit",
    "reset",
];
/// The commands that run at once in a transaction, not at its end.
const AT_ONCE: [&str; 6] = ["exec", "discard", "multi", "watch", "quit", "reset"];

/// Maximum number of `INFO` and `PUBSUB` in a transaction, whose replies all wait in memory.
const MAX_REPORTS: usize = 4;

/// phpredis hides an error that begins with `ERR`, and returns `false`.
const NO_DATABASE: RedisError = RedisError::refusal(
    "UNSUPPORTED this connection has no database, because its SELECT was refused. Use database 0, \
     and separate your data with key prefixes",
);

/// A command that runs alone, after those before it.
type RunsAlone = (CommandIndex, Vec<Bytes>);

/// Adds a command to `pipeline`, or returns it if it runs alone.
pub(crate) fn take(
    client: &mut Client,
    arguments: Vec<Bytes>,
    pipeline: &mut Pipeline,
) -> Option<RunsAlone> {
    let Some(index) = find(&arguments[0]) else {
        fail_transaction(client);
        if !client.is_public() {
            client.service.meter.warn_of_unknown(&arguments[0]);
        }
        pipeline.push_reply(None, Reply::Error(unknown(&arguments).into_refusal()));
        return None;
    };
    let command = &COMMANDS[index];
    if let Err(error) = check(client, command, arguments.len()) {
        fail_transaction(client);
        pipeline.push_reply(Some(index), Reply::Error(error));
        return None;
    }
    if client.transaction.is_some() && !AT_ONCE.contains(&command.name) {
        let reply = queue(client, index, &arguments).inspect_err(|_| fail_transaction(client));
        let reply = reply.map_err(RedisError::into_refusal);
        pipeline.push_reply(Some(index), reply.into());
        return None;
    }
    add(client, index, arguments, pipeline)
}

/// Adds a command to the transaction, unless it is refused. The errors that Redis would return when
/// it runs the command come at `EXEC`.
fn queue(
    client: &mut Client,
    index: CommandIndex,
    arguments: &[Bytes],
) -> Result<Reply, RedisError> {
    let command = &COMMANDS[index];
    match command.run {
        Run::Data(plan) => match plan(client, arguments) {
            Err(error) if error.is_refusal => return Err(error),
            Ok(_) | Err(_) => {}
        },
        Run::Own(_) | Run::Alone(Alone::Members | Alone::Info | Alone::PubSub) => {}
        Run::OwnAfterOthers(_) | Run::Alone(_) => {
            return Err(format!("ERR {} cannot be part of a transaction", command.name).into());
        }
    }
    let max_bytes = client.service.command_limits().command_bytes;
    let transaction = client.transaction.as_mut().ok_or(RedisError::SYNTAX)?;
    transaction.queue(index, arguments, max_bytes)
}

/// Adds a command that the client may use to `pipeline`, or returns it if it runs alone.
fn add(
    client: &mut Client,
    index: CommandIndex,
    arguments: Vec<Bytes>,
    pipeline: &mut Pipeline,
) -> Option<RunsAlone> {
    match COMMANDS[index].run {
        Run::Data(plan) => pipeline.push_result(index, plan(client, &arguments)),
        Run::Own(run) => pipeline.push_reply(Some(index), run(client, &arguments).into()),
        Run::OwnAfterOthers(_) | Run::Alone(_) => return Some((index, arguments)),
    }
    None
}

/// Runs a command that runs alone. `pipeline` is empty.
pub(crate) async fn alone(
    client: &mut Client,
    index: CommandIndex,
    arguments: &[Bytes],
    pipeline: &mut Pipeline,
) -> Reply {
    let service = Arc::clone(&client.service);
    let account = client.account();
    let _permits = match COMMANDS[index].run {
        Run::Alone(
            Alone::Keys | Alone::DbSize | Alone::Members | Alone::HashScan | Alone::PubSub,
        ) => {
            let guard = match &account {
                Some(account) => {
                    let guard = account.exclusive.lock().await;
                    // Otherwise the user would rest with a permit that others need.
                    account.long_reads.rest().await;
                    account.handlers.rest().await;
                    Some(guard)
                }
                None => None,
            };
            Some((guard, service.long_replies.acquire().await))
        }
        _ => None,
    };
    let reply = match COMMANDS[index].run {
        Run::OwnAfterOthers(run) | Run::Own(run) => run(client, arguments),
        Run::Alone(Alone::Scan) => client.scan(arguments).await,
        Run::Alone(Alone::Keys) => client.keys(arguments).await,
        Run::Alone(Alone::DbSize) => client.dbsize().await,
        Run::Alone(Alone::HashScan) => client.hscan(arguments).await,
        Run::Alone(Alone::SetScan) => client.sscan(arguments).await,
        Run::Alone(Alone::Members) => client.smembers(arguments).await,
        Run::Alone(Alone::Flush) => client.flush(arguments).await,
        Run::Alone(Alone::Info) => Ok(client.info(arguments).await),
        Run::Alone(Alone::PubSub) => client.pubsub(arguments).await,
        Run::Alone(Alone::Exec) => exec(client, pipeline).await,
        Run::Alone(Alone::Wait) => client.wait(arguments).await,
        Run::Alone(Alone::Subscribe) => client.subscribe(arguments).await,
        Run::Data(_) => Err(RedisError::SYNTAX),
    };
    reply.into()
}

/// `EXEC`: runs the commands since `MULTI` in one commit, with nothing in between.
async fn exec(client: &mut Client, pipeline: &mut Pipeline) -> Result<Reply, RedisError> {
    let transaction = client.transaction.take();
    let mut transaction = transaction.ok_or(RedisError::new("ERR EXEC without MULTI"))?;
    let commands = transaction.finish()?;
    let runs = commands.iter().map(|(index, _)| COMMANDS[*index].run);
    let reports = runs.filter(|run| matches!(run, Run::Alone(Alone::Info | Alone::PubSub)));
    if reports.count() > MAX_REPORTS {
        let text = format!("ERR a transaction can have INFO or PUBSUB at most {MAX_REPORTS} times");
        return Err(RedisError::from(text).aborted());
    }
    for (index, arguments) in commands {
        let Some((index, arguments)) = add(client, index, arguments, pipeline) else {
            continue;
        };
        // `INFO` and `PUBSUB` describe the node before the transaction.
        match COMMANDS[index].run {
            Run::Alone(Alone::Info) => {
                pipeline.push_reply(Some(index), client.info(&arguments).await);
            }
            Run::Alone(Alone::PubSub) => {
                pipeline.push_reply(Some(index), client.pubsub(&arguments).await.into());
            }
            _ => pipeline.push_result(index, sets::combine(client, &arguments)),
        }
    }
    let pipeline = std::mem::take(pipeline);
    let replies = pipeline.run_transaction(&client.service, client.caller()?);
    let replies = replies.await?.into_iter().map(|(_, reply)| reply);
    Ok(Reply::Array(replies.collect()))
}

fn fail_transaction(client: &mut Client) {
    if let Some(transaction) = &mut client.transaction {
        transaction.fail();
    }
}

/// Refuses a command with a wrong number of arguments, or that the client may not use now.
fn check(client: &Client, command: &CommandSpec, arguments: usize) -> Result<(), RedisError> {
    let name = command.name;
    if !command.accepts_arity(arguments) {
        return Err(wrong_arguments(name));
    }
    let role = match command.access {
        Access::NoLogin => None,
        Access::NoData | Access::Read => Some(Role::Read),
        Access::Add => Some(Role::Add),
        Access::Write => Some(Role::Write),
    };
    if let Some(role) = role {
        client.caller()?.rights().require(role)?;
    }
    if !client.has_database && command.uses_database() {
        return Err(NO_DATABASE);
    }
    let is_subscribed = client.protocol == Protocol::Resp2 && !client.subscriptions.is_empty();
    if is_subscribed && !SUBSCRIBED.contains(&name) {
        let text = format!(
            "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
        );
        return Err(text.into());
    }
    Ok(())
}

/// Returns the error for a command that does not exist, as Redis words it.
fn unknown(arguments: &[Bytes]) -> RedisError {
    const MAX_BYTES: usize = 128;
    let truncate = |bytes: &[u8], max_bytes: usize| {
        String::from_utf8_lossy(&bytes[..bytes.len().min(max_bytes)]).into_owned()
    };
    let mut given = String::new();
    for argument in &arguments[1..] {
        if given.len() >= MAX_BYTES {
            break;
        }
        let argument = truncate(argument, MAX_BYTES - given.len());
        given.extend(["'", &argument, "' "]);
    }
    let name = truncate(&arguments[0], MAX_BYTES);
    format!("ERR unknown command '{name}', with args beginning with: {given}").into()
}
