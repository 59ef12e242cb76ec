package import KVBase

/// The failure detector: SWIM (Das, Gupta and Motivala, 2002) with the Lifeguard extensions
/// (Dadgar, Phillips and Currey, 2018).
///
/// Each member probes the others in random order. If a member does not respond, it is probed
/// indirectly through other members and over its TCP connection. If that fails too, the member is
/// suspected, and it is declared down unless it refutes the suspicion. Updates spread by
/// piggybacking on probes and in dedicated datagrams. Membership comes only from the cluster map
/// (`set`), and liveness never affects which node owns which data.
///
/// The host calls `receive` for each gossip message and `tick` to run timers, and then executes the
/// `GossipOutputs`. The components are `MemberTable` (member states), `Prober` (probes),
/// `UpdateQueue` (dissemination) and `OwnIncarnation` (this node's incarnation number).
package struct GossipCore: Sendable {
  private let node: NodeID
  private let directoryID: UInt64
  private let address: String
  private let software: String
  private let settings: GossipSettings
  /// Zero until the cluster is bootstrapped. While it is zero, no messages are sent or processed.
  private var clusterID: UInt64 = 0
  private var table: MemberTable
  private var prober: Prober
  private var queue = UpdateQueue()
  private var own: OwnIncarnation
  private var nextGossip = Instant.zero
  private var nextExchange = Instant.zero
  private var lastInput = Instant.zero
  private var isStopping = false
  private var vitals = GossipMessage.Vitals()
  private var random: SeededRandom

  /// - Parameter incarnation: The highest incarnation number that was persisted (see
  ///   `GossipOutputs.incarnation`).
  package init(
    node: NodeID, directoryID: UInt64, address: String, software: String, incarnation: UInt64,
    settings: GossipSettings = GossipSettings(), random: SeededRandom
  ) {
    self.node = node
    self.directoryID = directoryID
    self.address = address
    self.software = software
    self.settings = settings
    self.random = random
    table = MemberTable(settings)
    own = OwnIncarnation(reserved: incarnation)
    prober = Prober(settings)
  }

  // MARK: Inputs

  /// Sets the cluster ID and the list of other members.
  package mutating func set(clusterID: UInt64, _ members: [GossipMember], now: Instant) {
    let begins = self.clusterID == 0 && clusterID != 0
    if self.clusterID == 0 { lastInput = now } else { compensateForPause(now: now) }
    self.clusterID = clusterID
    table.set(members, now: now)
    prober.set(table.members.map(\.node), &random)
    guard begins else { return }
    prober.begin(now: now, &random)
    nextGossip = now
    nextExchange = now + random.amount(from: .zero, to: settings.probeInterval)
  }

  /// Lengthens the timeouts of later probes and suspicions for a network with this round trip.
  package mutating func set(roundTrip: TimeAmount) {
    prober.settings.roundTrip = roundTrip
    table.settings.roundTrip = roundTrip
  }

  package mutating func persisted(incarnation: UInt64) { own.persisted(incarnation) }

  package mutating func receive(
    _ payload: Bytes, by transport: GossipOutputs.Transport, now: Now,
    into outputs: inout GossipOutputs
  ) throws(WireError) {
    let message = try GossipMessage(decoding: payload)
    guard clusterID != 0, message.clusterID == clusterID,
      let at = table.knows(message.from, directoryID: message.directoryID)
    else { return }
    compensateForPause(now: now.instant)
    let before = table.members[at].liveness
    table.recordContact(at, directoryID: message.directoryID, now: now.instant)
    reportChange(before, at, &outputs)
    for update in message.updates {
      apply(update, isFullState: message.body.isExchange, now: now.instant, &outputs)
    }
    respond(to: message, at, by: transport, now: now, &outputs)
  }

  /// Ends this node's pending probes of `node` without a suspicion. Call it if the transport is
  /// known to have delayed or lost them.
  package mutating func cancelProbes(of node: NodeID) { prober.cancelDetection(of: node) }

  /// Runs timers. Call it at `nextDeadline`, or at short intervals.
  package mutating func tick(
    now: Now, load: UInt16 = 0, isIdle: Bool = false, into outputs: inout GossipOutputs
  ) {
    guard clusterID != 0 else { return }
    vitals = GossipMessage.Vitals(load: load, isIdle: isIdle)
    compensateForPause(now: now.instant)
    announce(&outputs)
    for node in table.expiredSuspects(now: now.instant) {
      accuse(node, .down(by: self.node), now: now.instant, &outputs)
    }
    var actions: [Prober.Action] = []
    prober.tick(table, now: now.instant, &random, into: &actions)
    execute(actions, now: now.instant, &outputs)
    disseminate(now: now.instant, &outputs)
    exchange(now: now.instant, &outputs)
  }

  /// The next time at which a timer expires.
  package var nextDeadline: Instant {
    guard clusterID != 0 else { return .distantFuture }
    let gossip = queue.isEmpty ? Instant.distantFuture : nextGossip
    return min(prober.nextDeadline, table.nextSuspicionDeadline, gossip, nextExchange)
  }

  /// Announces that this node is stopping, so that other members do not have to detect a failure.
  package mutating func stop(into outputs: inout GossipOutputs) {
    guard clusterID != 0, own.number != 0 else { return }
    isStopping = true
    queue.add(ownUpdate)
    sendUpdates(to: table.members.count, &outputs)
  }

  // MARK: Member status

  package var members: [MemberStatus] { table.members.map(\.status) }

  /// Returns the address that the member advertises, or otherwise its address in the cluster map.
  /// Returns `nil` if `node` is not one of the other members.
  package func address(of node: NodeID) -> String? {
    table.position(of: node).map { table.members[$0].address }
  }

  package func status(of node: NodeID) -> MemberStatus? {
    table.position(of: node).map { table.members[$0].status }
  }

  // MARK: Updates

  /// The update that describes this node.
  private var ownUpdate: MemberUpdate {
    MemberUpdate(
      node: node, directoryID: directoryID, incarnation: own.number,
      claim: isStopping ? .down(by: node) : .up(address: address, software: software))
  }

  /// Announces this node under a new incarnation number once that number is durable, and requests
  /// that more numbers be persisted if needed.
  private mutating func announce(_ outputs: inout GossipOutputs) {
    if own.advance() { queue.add(ownUpdate) }
    if let number = own.nextReservation() { outputs.incarnation = number }
  }

  /// Applies an update about a member. `isFullState` means that the update came from a full state
  /// exchange and may be outdated.
  private mutating func apply(
    _ update: MemberUpdate, isFullState: Bool, now: Instant, _ outputs: inout GossipOutputs
  ) {
    guard update.node != node else { return refute(update, &outputs) }
    var update = update
    // A "down" from another member may be outdated. Make it a suspicion, which can be refuted.
    if isFullState, case .down(let by) = update.claim, by != update.node {
      update.claim = .suspect(by: [by])
    }
    guard let at = table.position(of: update.node) else { return }
    let before = table.members[at].liveness
    let address = table.members[at].address
    guard case .changed = table.apply(update, now: now) else { return }
    queue.add(table.members[at].update ?? update)
    reportChange(before, at, &outputs)
    if table.members[at].address != address { outputs.moved.append(update.node) }
    if table.members[at].liveness == .suspect, before != .suspect {
      verify(update, now: now, &outputs)
    }
  }

  /// With some probability, probes a newly suspected member immediately. This quickly either
  /// confirms the suspicion or informs the member, which then refutes it.
  private mutating func verify(
    _ suspicion: MemberUpdate, now: Instant, _ outputs: inout GossipOutputs
  ) {
    guard settings.usesLifeguard, suspicion.claim != .suspect(by: [node]),
      random.chance(
        UInt64(settings.verifiers), in: UInt64(max(table.members.count, settings.verifiers)))
    else { return }
    var actions: [Prober.Action] = []
    prober.detect(suspicion.node, now: now, into: &actions)
    execute(actions, now: now, &outputs)
  }

  private mutating func refute(_ update: MemberUpdate, _ outputs: inout GossipOutputs) {
    // Accept data directory ID 0, which members use until they have met this node. Ignore a huge
    // incarnation number: no correct member sends one, and it could exhaust the number range.
    guard update.directoryID == directoryID || update.directoryID == 0, own.number != 0,
      !isStopping, update.incarnation < own.number + GossipLimits.incarnationJump
    else { return }
    switch update.claim {
    case .up:
      // An "up" claim needs refuting only if it is from before a restart and has an incarnation
      // number at least as high as the current one. That can happen if the disk lost the number.
      guard update.incarnation >= own.number, update != ownUpdate else { return }
    case .suspect, .down:
      guard update.incarnation >= own.number else {
        // Already refuted, but some member missed the refutation. Gossip it again.
        return queue.add(ownUpdate)
      }
      prober.suspectedByOthers()
    }
    own.raise(above: update.incarnation)
    announce(&outputs)
  }

  private func reportChange(_ before: Liveness, _ at: Int, _ outputs: inout GossipOutputs) {
    let member = table.members[at]
    guard member.liveness != before else { return }
    outputs.changes.append(
      GossipOutputs.Change(node: member.node, before: before, liveness: member.liveness))
  }

  // MARK: Messages

  private mutating func respond(
    to message: GossipMessage, _ at: Int, by transport: GossipOutputs.Transport, now: Now,
    _ outputs: inout GossipOutputs
  ) {
    switch message.body {
    case .ping(let sequence, let target, let directoryID):
      guard target == node, directoryID == 0 || directoryID == self.directoryID else { return }
      vitals.wallMilliseconds = now.wallMilliseconds
      send(.ack(sequence: sequence, vitals), to: at, by: transport, &outputs)
    case .pingRequest(let sequence, let target, _):
      guard table.position(of: target) != nil else { return }
      var actions: [Prober.Action] = []
      prober.probe(
        target, for: message.from, sequence: sequence, by: transport, now: now.instant,
        into: &actions)
      execute(actions, now: now.instant, &outputs)
    case .ack(let sequence, let vitals):
      guard let probe = prober.acknowledged(sequence) else { return }
      probeAcknowledged(probe, vitals, by: message.from, transport, now: now, &outputs)
    case .nack(let sequence): prober.nack(sequence)
    case .updates: break
    case .exchange(let isResponse):
      if !isResponse, transport == .link { sendFullState(isResponse: true, to: at, &outputs) }
    }
  }

  private mutating func probeAcknowledged(
    _ probe: Probe, _ vitals: GossipMessage.Vitals, by answerer: NodeID,
    _ transport: GossipOutputs.Transport, now: Now, _ outputs: inout GossipOutputs
  ) {
    if case .request(let asker, let sequence, let transport) = probe.purpose {
      guard let at = table.position(of: asker) else { return }
      return send(.ack(sequence: sequence, vitals), to: at, by: transport, &outputs)
    }
    guard answerer == probe.target, let at = table.position(of: answerer) else { return }
    table.recordAck(at, vitals, sent: probe.sent, isByLink: transport == .link, now: now)
    if table.members[at].losesDatagrams { outputs.losingDatagrams.append(answerer) }
  }

  /// Sends a message with piggybacked updates. With Lifeguard, an update that the receiver is
  /// suspected or down goes first, so that the receiver can refute it (buddy system, §IV.C).
  private mutating func send(
    _ body: GossipMessage.Body, to at: Int, by transport: GossipOutputs.Transport,
    _ outputs: inout GossipOutputs
  ) {
    var updates: [MemberUpdate] = []
    if settings.usesLifeguard, let accusation = table.members[at].accusation {
      updates.append(accusation)
    }
    updates += queue.next(bytes: GossipLimits.datagramUpdateBytes, transmissions: transmissions)
    send(body, updates, to: at, by: transport, &outputs)
  }

  private func send(
    _ body: GossipMessage.Body, _ updates: [MemberUpdate], to at: Int,
    by transport: GossipOutputs.Transport, _ outputs: inout GossipOutputs
  ) {
    let message = GossipMessage(
      clusterID: clusterID, from: node, directoryID: directoryID, body: body, updates: updates)
    let payload = message.encoded
    for address in table.members[at].addresses(for: transport) {
      outputs.messages.append(
        GossipOutputs.Message(
          to: table.members[at].node, address: address, transport: transport, payload: payload))
    }
  }

  private var transmissions: Int {
    settings.transmissionsPerDigit * (table.members.count + 1).binaryDigits
  }

  // MARK: Probes

  private mutating func execute(
    _ actions: [Prober.Action], now: Instant, _ outputs: inout GossipOutputs
  ) {
    for action in actions {
      switch action {
      case .ping(let target, let sequence, let transport):
        guard let at = table.position(of: target) else { continue }
        let directoryID = table.members[at].configured.directoryID
        send(
          .ping(sequence: sequence, target: target, directoryID: directoryID), to: at,
          by: transport, &outputs)
        // If the member is considered down, also exchange state over TCP. It may be running, but
        // not know this node's address or not receive datagrams.
        if table.members[at].isDown { sendFullState(isResponse: false, to: at, &outputs) }
      case .probeIndirectly(let target, let sequence):
        probeIndirectly(about: target, sequence, &outputs)
      case .suspect(let target): accuse(target, .suspect(by: [node]), now: now, &outputs)
      case .nack(let asker, let sequence, let transport):
        guard let at = table.position(of: asker) else { continue }
        send(.nack(sequence: sequence), to: at, by: transport, &outputs)
      }
    }
  }

  private mutating func probeIndirectly(
    about target: NodeID, _ sequence: UInt32, _ outputs: inout GossipOutputs
  ) {
    guard let at = table.position(of: target) else { return }
    let helpers = table.randomMembers(settings.helpers, without: target, &random)
    prober.expectResponses(helpers.count, about: sequence)
    let request = GossipMessage.Body.pingRequest(
      sequence: sequence, target: target, directoryID: table.members[at].configured.directoryID)
    for helper in helpers { send(request, to: helper, by: .datagram, &outputs) }
  }

  private mutating func accuse(
    _ target: NodeID, _ claim: MemberUpdate.Claim, now: Instant, _ outputs: inout GossipOutputs
  ) {
    guard let at = table.position(of: target) else { return }
    let member = table.members[at]
    let update = MemberUpdate(
      node: target, directoryID: member.directoryID, incarnation: member.incarnation,
      claim: claim)
    apply(update, isFullState: false, now: now, &outputs)
  }

  /// With Lifeguard, extends the deadlines if this process was paused. It could not receive
  /// responses during the pause and must not suspect members for that.
  private mutating func compensateForPause(now: Instant) {
    let gap: TimeAmount? = settings.longestTickGap
    let late: TimeAmount = now - (gap.map { lastInput + $0 } ?? max(nextDeadline, lastInput))
    lastInput = now
    guard settings.usesLifeguard, late > (gap == nil ? settings.probeInterval : .zero) else {
      return
    }
    table.postponeSuspicions(by: late)
    prober.postpone(by: late)
  }

  // MARK: Dissemination

  private mutating func disseminate(now: Instant, _ outputs: inout GossipOutputs) {
    guard nextGossip <= now, !queue.isEmpty else { return }
    nextGossip = now + settings.gossipInterval
    sendUpdates(to: settings.gossipFanout, &outputs)
  }

  private mutating func sendUpdates(to count: Int, _ outputs: inout GossipOutputs) {
    for at in table.randomMembers(count, without: nil, &random) where !queue.isEmpty {
      send(.updates, to: at, by: .datagram, &outputs)
    }
  }

  /// Periodically exchanges the full state with a random member, to repair updates that datagrams
  /// missed. Runs more often while any member's state is unknown, such as after startup.
  private mutating func exchange(now: Instant, _ outputs: inout GossipOutputs) {
    guard nextExchange <= now else { return }
    let doublings = UInt64(max(1, (table.members.count + 1).binaryDigits - 5))
    nextExchange =
      now + (table.hasUnknown ? settings.probeInterval * 5 : settings.exchangeInterval * doublings)
    guard let at = table.randomMembers(1, without: nil, &random).first else { return }
    sendFullState(isResponse: false, to: at, &outputs)
  }

  private func sendFullState(isResponse: Bool, to at: Int, _ outputs: inout GossipOutputs) {
    var updates = table.members.compactMap(\.update)
    if own.number != 0 { updates.append(ownUpdate) }
    send(.exchange(isResponse: isResponse), updates, to: at, by: .link, &outputs)
  }
}
