//! Executes the commands of an engine, as the driver does for a real node.

use grapevine_model::RejoinKind;

use super::*;

impl World {
    pub(super) fn execute(&mut self, number: usize, command: EngineCommand) {
        match command {
            EngineCommand::Send(peer, message) => self.send(number, peer, message),
            EngineCommand::Push(peers, records) => {
                self.check(&Observation::Pushed { records: &records });
                let clock = self.nodes[number].state.clock();
                for peer in peers {
                    let mut records = records.to_vec();
                    if self.fault == Some(Fault::EmptiesPushesToShops) && LeafId::is_scoped(peer) {
                        for record in &mut records {
                            record.entities.clear();
                        }
                    }
                    self.send(number, peer, Message::Push { clock, records });
                }
            }
            EngineCommand::Serve(peer, request) => {
                let delay = self.rng.random_range(0..=self.settings.max_delay_ms / 4);
                let incarnation = self.nodes[number].incarnation;
                self.after(delay, SimEvent::Serves(number, incarnation, peer, request));
            }
            EngineCommand::Apply {
                ticket,
                op,
                announced,
            } => {
                let op = self.spoil(number, op);
                let job = Job::Apply(ticket, op, announced);
                self.nodes[number].jobs.push_back(job);
                self.kick(number);
            }
            EngineCommand::NewIncarnation => {
                if !self.nodes[number].rolled_back {
                    self.errors.push(format!(
                        "node {number} is told of writes that it never made"
                    ));
                }
                self.nodes[number].gives_up_incarnation = true;
            }
            EngineCommand::RenewIncarnation(replica) => {
                self.after(1, SimEvent::Renews(number, replica));
            }
            EngineCommand::Returned(by) => {
                self.print_trace(|| format!("node {number} has returned to {by:?}"));
                self.nodes[number].returned = by;
            }
            EngineCommand::Disconnect(peer, reason) => {
                let node = &mut self.nodes[number];
                node.sees.remove(&peer);
                let incarnation = node.incarnation;
                if node.gives_up_incarnation && node.rolled_back {
                    self.new_incarnation(number);
                } else if let Some(other) = self.rolled_back(peer) {
                    // It now holds less than when it was asked.
                    self.disconnect(other, incarnation);
                } else {
                    self.errors
                        .push(format!("node {number} disconnects {peer}: {reason}"));
                }
            }
            EngineCommand::Diverged(peer, partition) => {
                self.repairs += 1;
                if !self.disturbed {
                    self.errors
                        .push(format!("node {number} and {peer} diverged in {partition}"));
                }
            }
            EngineCommand::Collect { partition, stable } => {
                let node = &self.nodes[number];
                let remembers = self.settings.collects && !Fault::forgets_at_once(self.fault);
                let horizon = if remembers {
                    node.checkpointed.known_horizon().cut
                } else {
                    // A directed schedule has no positions, so everything stable may be collected.
                    node.state.cut()
                };
                let job = Job::Collect(partition, stable, horizon);
                self.nodes[number].jobs.push_back(job);
                self.kick(number);
            }
            EngineCommand::Compare(comparison) => {
                let run = self.nodes[number].run;
                self.after(1, SimEvent::Compares(number, run, comparison));
            }
            EngineCommand::Poll => {
                let poll = self.new_poll();
                self.feed(number, Event::Poll(poll));
            }
            // A reset is logged on both sides.
            EngineCommand::Warn(_) if !self.settings.keyed_leaves.is_empty() => {}
            EngineCommand::Warn(warning) => self.errors.push(warning),
        }
    }

    /// Returns the node that writes under this incarnation, if its machine went back to a snapshot.
    fn rolled_back(&self, incarnation: ReplicaId) -> Option<usize> {
        let owner = self.owners.get(&incarnation).copied();
        owner.filter(|owner| {
            self.nodes[*owner].rolled_back && self.nodes[*owner].incarnation == incarnation
        })
    }

    /// Applies the current fault to an operation on its way to the writer.
    fn spoil(&mut self, number: usize, mut op: Op) -> Op {
        self.spoil_rejoin(number, &mut op);
        if let (Some(Fault::DropsLostValues), Claim::Rejoin(rejoin)) = (self.fault, &mut op.claim)
            && let RejoinKind::ResetPage(leaf, _) = rejoin.kind
            && self.settings.scoped_leaves.first() == Some(&number)
        {
            // A reset drops what the vector of the hub covers.
            let ours = &self.nodes[number].state.partition(op.partition).vector;
            let foreign: Vec<_> = ours
                .iter()
                .filter(|(writer, _)| !leaf.owns(*writer))
                .collect();
            rejoin.vector.extend(foreign);
            self.fault = None;
        }
        if self.fault == Some(Fault::MergesEarlyCopies) && op.claim == Claim::Restore {
            op.claim = Claim::Repair;
        }
        if self.fault == Some(Fault::LosesEntities) && self.rng.random_bool(0.1) {
            op.entities.pop();
        }
        if let (Some(Fault::TakesWithoutTheRest), Claim::Advance { needs, .. }) =
            (self.fault, &mut op.claim)
        {
            *needs = CausalContext::default();
        }
        if self.fault == Some(Fault::ClaimsEarly) && op.claim == Claim::Nothing {
            // As if the last page were complete: claims everything that some node holds.
            let writes = self.history.partitions.get(&op.partition);
            op.claim = Claim::Absorb {
                vector: writes.map_or_default(|writes| writes.vector.clone()),
                frontier: Frontier::default(),
            };
        }
        op
    }

    /// Changes a rejoin so that the node neither drops nor writes again what only it holds.
    fn spoil_rejoin(&mut self, number: usize, op: &mut Op) {
        let keeps = self.fault == Some(Fault::RejoinsWithoutDropping);
        let reuses = self.fault == Some(Fault::RejoinsWithoutIssuing);
        let Claim::Rejoin(rejoin) = &mut op.claim else {
            return;
        };
        if !keeps && !reuses {
            return;
        }
        self.nodes[number].rejoin = Some(Rejoin::clone(rejoin));
        let ours = PartitionContents::from_rows(&self.nodes[number].rows, op.partition);
        let mut stored: BTreeMap<EntityId, BTreeSet<CellName>> = rejoin
            .stored
            .iter()
            .map(|(id, dots)| (id.clone(), dots.iter().copied().collect()))
            .collect();
        for (id, entity) in &ours.entities {
            for name in CellName::all(entity) {
                if rejoin.vector.covers(name.dot) == keeps {
                    stored.entry(id.clone()).or_default().insert(name);
                }
            }
        }
        rejoin.stored = stored
            .into_iter()
            .map(|(id, dots)| (id, dots.into_iter().collect()))
            .collect();
    }

    pub(super) fn serve_request(&mut self, number: usize, peer: ReplicaId, request: Request) {
        let node = &self.nodes[number];
        // A snapshot refuses a partition that was released since the request.
        if !node.has(request.partition()) {
            return;
        }
        // A delta with a damaged write never ends.
        if let Request::Page(page) = &request
            && self.fault != Some(Fault::ServesDamage)
            && node
                .state
                .partition(page.id.partition)
                .lost_after(&page.base)
                .next()
                .is_some()
        {
            return;
        }
        let rows = &node.rows;
        let clock = node.state.clock();
        let budget = self.settings.budget;
        let readable = "rows in memory can be read";
        let filter = request.filter().cloned();
        let scope = filter.as_ref().map(|filter| &*filter.scope);
        let whole = node.state.partition(request.partition());
        let stored = (request.partition(), &**whole);
        let state = filter
            .as_ref()
            .map_or_else(|| Arc::clone(whole), |filter| filter.project(whole));
        let message = match request {
            Request::Page(request) => self.page(number, peer, &request, &state),
            Request::State(requested) => {
                let vector = requested.vector();
                let cursor = requested.cursor.as_ref();
                let page = read_state(rows, stored, scope, vector, cursor, budget);
                requested.response(clock, &state, page.expect(readable))
            }
            Request::Digest(partition, filter) => {
                let digest = read_scoped_digest(rows, partition, &filter.scope);
                Message::Digest(ScopeDigest::new(partition, &state, digest.expect(readable)))
            }
            Request::List(id, cursor) => {
                let listing = read_listing(rows, id.partition, cursor.as_ref(), budget);
                Message::Listing {
                    id,
                    listing: listing.expect(readable),
                }
            }
            Request::Cells(id, ids, _) => {
                let cells = read_entities(rows, id.partition, scope, &ids, budget);
                let (handled, entities) = cells.expect(readable);
                Message::Cells {
                    id,
                    clock,
                    handled: u32::try_from(handled).expect("few entities"),
                    entities,
                }
            }
        };
        self.send(number, peer, message);
    }

    /// `visible` is the partition as the peer may see it.
    fn page(
        &mut self,
        number: usize,
        peer: ReplicaId,
        request: &PullRequest,
        visible: &PartitionState,
    ) -> Message {
        self.pages_served += 1;
        let node = &self.nodes[number];
        let state = node.state.partition(request.id.partition);
        let clock = node.state.clock();
        let mut obsolete = request.obsolete.clone();
        if self.fault == Some(Fault::OmitsExpiredRecords) {
            let is_for_leaf = !self.is_leaf(number) && self.is_leaf(self.owners[&peer]);
            obsolete = is_for_leaf.then(|| ObsoleteRecords {
                stable: state.vector.clone(),
                until_ms: self.wall_ms(number),
            });
        }
        let rows = &node.rows;
        let stored = (request.id.partition, &**state);
        let base = &request.base;
        let budget = self.settings.budget;
        let page = match &request.filter {
            Some(filter) if self.fault != Some(Fault::SendsAllToShops) => {
                read_scoped_delta(rows, stored, base, request.cursor, budget, &filter.scope)
            }
            _ => read_delta_without(
                rows,
                stored,
                base,
                request.cursor,
                budget,
                obsolete.as_ref(),
            ),
        };
        let mut page = page.expect("rows in memory can be read");
        if self.fault == Some(Fault::OmitsUnclaimed) {
            for entity in &mut page.entities {
                entity
                    .cells
                    .retain(|cell| state.vector.covers(cell.cell.dot));
            }
        }
        self.check(&Observation::Served {
            node: number,
            request,
            page: &page,
        });
        if self.fault == Some(Fault::SendsCountersEarly) {
            let stored =
                PartitionContents::from_rows(&self.nodes[number].rows, request.id.partition);
            let deltas = stored
                .entities
                .into_iter()
                .map(|(id, entity)| EntityCells::delta(id, &entity, &request.base));
            page.entities
                .extend(deltas.filter(|delta| delta.has_counts_beyond(&request.base)));
        }
        if self.fault == Some(Fault::HidesChangeCounts) {
            page.change_count = 0;
        }
        request.response(clock, visible, page)
    }

    pub(super) fn run_comparison(&mut self, number: usize, comparison: &Comparison) {
        let after = comparison.after.as_ref();
        let upto = comparison.upto.as_ref();
        let rows = &self.nodes[number].rows;
        let ids = compare_listing(rows, comparison.partition, after, upto, &comparison.theirs);
        let ids = ids.expect("rows in memory can be read");
        self.feed(number, Event::Compared(comparison.repair, ids));
    }
}
