//! Commands that have arrived together. They are answered in order, and share one read or one durable commit.

use std::{collections::VecDeque, vec};

use grapevine_model::EntityId;
use grapevine_service::{
    Caller, Command, KeyOperation, KeyReply, KeysCommand, Preconditions, Reply, Service,
    ServiceError, Session, Write,
};

use super::answer::{Answer, RedisError};

/// Once the data and the answers of a read have this size, the answers are sent, and other clients get their turn.
const MAX_READ_BYTES: usize = 1_024 * 1_024;

/// The index of a command in the table of all commands.
pub(super) type CommandIndex = usize;

/// What a command asks of the service, and how its answer looks.
pub(super) struct Plan {
    write: Write,
    is_read: bool,
    answer: Show,
}

/// How the result of a command becomes its answer.
pub(super) enum Show {
    /// By the results for its keys.
    Keys(fn(vec::IntoIter<KeyReply>) -> Answer),
    /// It is this, if the command succeeds.
    This(Answer),
}

impl Plan {
    /// The plan of a command on keys.
    pub(super) fn of_keys(
        operations: Vec<(EntityId, KeyOperation)>,
        answer: fn(vec::IntoIter<KeyReply>) -> Answer,
    ) -> Result<Self, RedisError> {
        let (id, _) = operations.first().ok_or(RedisError::SYNTAX)?;
        let (id, command) = (id.clone(), KeysCommand(operations));
        Ok(Self {
            is_read: command.is_read(),
            write: Write {
                id,
                command: Command::Keys(command),
                preconditions: Preconditions::default(),
            },
            answer: Show::Keys(answer),
        })
    }

    /// The plan of another write, which has the answer `answer`.
    pub(super) const fn of_write(write: Write, answer: Answer) -> Self {
        Self {
            write,
            is_read: false,
            answer: Show::This(answer),
        }
    }
}

/// The answer to a command, with the place of the command in the table.
pub(super) type Answered = (Option<CommandIndex>, Answer);

/// The answer to a command, or how it is made of the result.
enum Step {
    Answered(Answer),
    Waiting(Show),
}

/// The results of some commands, in order.
type Results = Vec<Result<Reply, ServiceError>>;

/// Commands that were not answered yet.
#[derive(Default)]
pub(super) struct Group {
    steps: VecDeque<(Option<CommandIndex>, Step)>,
    /// What the waiting steps ask of the service, in the same order.
    writes: VecDeque<Result<Write, ServiceError>>,
    /// Whether any of it changes data.
    has_changes: bool,
    /// True if the last read reached [`MAX_READ_BYTES`].
    has_read_much: bool,
}

impl Group {
    pub(super) fn len(&self) -> usize {
        self.steps.len()
    }

    /// Adds a command that needs nothing of the service.
    pub(super) fn push_answer(&mut self, place: Option<CommandIndex>, answer: Answer) {
        self.steps.push_back((place, Step::Answered(answer)));
    }

    /// Adds a command.
    pub(super) fn push(&mut self, place: CommandIndex, plan: Plan) {
        self.has_changes |= !plan.is_read;
        self.writes.push_back(Ok(plan.write));
        self.steps
            .push_back((Some(place), Step::Waiting(plan.answer)));
    }

    /// Runs as many commands as fit in one read or one commit, and returns their answers. The others stay.
    pub(super) async fn run_some(
        &mut self,
        service: &Service,
        caller: Result<&Caller, RedisError>,
    ) -> Vec<Answered> {
        let mut answers = Vec::with_capacity(self.steps.len());
        if !self.writes.is_empty() {
            let results = match caller {
                Ok(caller) if self.has_changes => self.commit(service, caller).await,
                Ok(caller) => self.read(service, caller).await,
                Err(error) => Err(error),
            };
            match results {
                Ok(results) => {
                    for result in results {
                        self.answer(&mut answers, result.map_err(RedisError::from));
                    }
                }
                Err(error) => self.refuse(&mut answers, &error),
            }
        }
        if self.writes.is_empty() {
            self.answer_first(&mut answers);
            self.has_changes = false;
        }
        answers
    }

    /// Gives other clients their turn after a large read. Send its answers first: until then, no limit counts their memory.
    pub(super) async fn give_way(&mut self) {
        if std::mem::take(&mut self.has_read_much) {
            tokio::task::yield_now().await;
        }
    }

    /// Answers all commands that wait with an error.
    pub(super) fn refuse(&mut self, answers: &mut Vec<Answered>, error: &RedisError) {
        self.writes.clear();
        self.has_changes = false;
        while !self.steps.is_empty() {
            self.answer(answers, Err(error.clone()));
        }
    }

    async fn commit(&mut self, service: &Service, caller: &Caller) -> Result<Results, RedisError> {
        let writes = std::mem::take(&mut self.writes);
        let (results, rest) = service.write_some(caller, writes.into()).await?;
        self.writes = rest.into();
        Ok(results)
    }

    async fn read(&mut self, service: &Service, caller: &Caller) -> Result<Results, RedisError> {
        let reader = service.read(caller, &Session::default()).await?;
        let (mut results, mut bytes) = (Vec::with_capacity(self.writes.len()), 0);
        while bytes < MAX_READ_BYTES
            && let Some(write) = self.writes.pop_front()
        {
            results.push(write.and_then(|write| match write.command {
                Command::Keys(command) => {
                    let replies = reader.keys(&command, &mut bytes)?;
                    bytes += replies.iter().map(KeyReply::bytes).sum::<usize>();
                    Ok(Reply::Keys(replies))
                }
                _ => Err(ServiceError::internal("only keys are read")),
            }));
        }
        self.has_read_much = bytes >= MAX_READ_BYTES;
        Ok(results)
    }

    /// Answers the first command that waits, and those before it.
    fn answer(&mut self, answers: &mut Vec<Answered>, result: Result<Reply, RedisError>) {
        self.answer_first(answers);
        if let Some((place, Step::Waiting(show))) = self.steps.pop_front() {
            let answer = match (result, show) {
                (Err(error), _) => Answer::Error(error),
                (Ok(Reply::Keys(replies)), Show::Keys(show)) => show(replies.into_iter()),
                (Ok(_), Show::This(answer)) => answer,
                (Ok(_), Show::Keys(_)) => Answer::Nothing,
            };
            answers.push((place, answer));
        }
    }

    /// Answers the first commands, up to one that waits.
    fn answer_first(&mut self, answers: &mut Vec<Answered>) {
        while matches!(self.steps.front(), Some((_, Step::Answered(_)))) {
            if let Some((place, Step::Answered(answer))) = self.steps.pop_front() {
                answers.push((place, answer));
            }
        }
    }
}
