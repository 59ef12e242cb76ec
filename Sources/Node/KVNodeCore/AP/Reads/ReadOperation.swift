internal import KVBase
internal import KVQuorum
internal import KVWire

/// What one replica answered to a read.
struct ReadAnswer: Sendable {
  var replica: ReplicaID
  var record: QuorumRecord
  /// The replica was stable through this time.
  var stable: HybridTime
  /// Its clock, which never falls.
  var clock = HybridTime.zero

  fileprivate mutating func merge(_ other: ReadAnswer) {
    record = record.merged(with: other.record, floor: stable, otherFloor: other.stable)
    stable = max(stable, other.stable)
    record.trim(through: stable)
  }

  /// All of them, of which there is one at least, merged.
  static func merged(_ answers: [ReadAnswer]) -> ReadAnswer {
    var all = answers[0]
    for answer in answers.dropFirst() { all.merge(answer) }
    return all
  }

  /// What this replica has that the other one must have lost.
  fileprivate func lost(by other: ReadAnswer) -> [Version] {
    record.lost(by: other.record, floor: stable, otherFloor: other.stable)
  }

  /// It has a value that `merged`, of a higher stable time, lacks: as of this answer nobody can say
  /// whether that was deleted or lost.
  fileprivate func isBehind(_ merged: ReadAnswer) -> Bool {
    guard stable < merged.stable else { return false }
    let rest = record.live.filter { value in
      value.version.time <= merged.stable && !value.isGone(at: merged.stable)
        && !merged.record.seen.contains(value.version)
        && !merged.record.live.contains { $0.version == value.version }
    }
    return switch record.policy {
    case .lastWriteWins: !rest.isEmpty && merged.record.live.isEmpty
    case .siblings: !rest.isEmpty
    }
  }

  /// A write of this version, or one that superseded it, is in it.
  fileprivate func covers(_ version: Version) -> Bool {
    if version.time <= stable || record.live.contains(where: { $0.version == version }) {
      return true
    }
    return switch record.policy {
    case .lastWriteWins: record.live.contains { $0.version >= version }
    case .siblings: record.seen.contains(version)
    }
  }

  /// The latest version that it has; where it has none, the latest that was superseded; and of a
  /// key of which nothing is known, the stable time.
  var version: Version {
    record.live.last?.version ?? record.seen.latestVersion
      ?? Version(time: stable, replica: ReplicaID(rawValue: 0))
  }

  /// What a client is shown. Where the last write wins there is nothing for a context to say.
  func found(of name: KeyName, at time: HybridTime) -> FoundValues {
    guard record.encodedSize <= Limits.recordBytes else { return foundFirst(of: name, at: time) }
    return foundAll(of: name, at: time)
  }

  /// The oldest siblings of a record that is too long for an answer. The context speaks of these
  /// alone, so that a write with it leaves the others.
  private func foundFirst(of name: KeyName, at time: HybridTime) -> FoundValues {
    var bytes = 0
    let first = record.shown(at: time).prefix { value in
      bytes += value.value?.count ?? 0
      return bytes <= Limits.mergedSiblingBytes
    }
    let context = VersionContext(live: first.map(\.version), seen: SeenVersions(), floor: .zero)
    return FoundValues(values: Array(first), context: context.encoded(for: name))
  }

  private func foundAll(of name: KeyName, at time: HybridTime) -> FoundValues {
    FoundValues(
      values: record.shown(at: time),
      context: record.policy == .siblings
        ? VersionContext(record, floor: stable).encoded(for: name) : Bytes())
  }
}

/// A read of one key that this replica coordinates: an accumulator of answers that is asked whether
/// they are enough.
///
/// Once `needed` replicas have answered, the answers are merged. Those that hold less than that are
/// sent what was merged, and the read is answered when `needed` replicas hold it: so no later read
/// can find less (the write-back of Attiya, Bar-Noy and Dolev).
///
/// **What was lost.** A replica that has lost a record (damage, or a hand) answers as one that has
/// forgotten a deletion does. `QuorumRecord.lost` tells the two apart where the answers are stable
/// through the same time, and the value is what is read. It is written back to nobody: the replicas
/// without it are named to a person (`damaged`), who alone can say which side is right. An answer
/// from before the other's stable time can't be judged, and its replica is asked once more.
///
/// **Values that end.** A value has ended for this reader when `needed` replicas have clocks beyond
/// its end: each later read asks one of them, and so it has ended for that one too. Where clocks
/// differ about it, those that are behind are asked once more, and told the time by that.
struct ReadOperation: Sendable {
  /// Who waits for it.
  enum ReadCaller: Sendable {
    case client(Caller)
    /// One key of several.
    case part(of: UInt64, position: Int)
  }

  /// Without an answer for so long, others are asked, or the same ones again.
  static let patience = TimeAmount.milliseconds(20)

  let request: QuorumRequest
  let name: KeyName
  let needed: Int
  /// Of the set that it asks.
  let era: Epoch
  let caller: ReadCaller
  let began: Instant
  private var answers: [ReadAnswer] = []
  private var asked = AskedReplicas(patience: .milliseconds(300))
  private(set) var merged: ReadAnswer?
  private var holders: [ReplicaID] = []
  /// Those that were sent what was merged.
  private(set) var repaired: [ReplicaID] = []
  private var repeatAt: Instant
  /// Those that lack what another one holds from before the stable time.
  private(set) var damaged: [ReplicaID] = []
  /// Those whose answers are too old to be merged with the others.
  private(set) var behind: [ReplicaID] = []
  /// What this replica answered first: others say only that they hold the same.
  private(set) var known: QuorumRecord?
  /// Bytes of values that wait here for the answers of others.
  private(set) var heldBytes = 0

  init(
    _ request: QuorumRequest, _ name: KeyName, needed: Int, era: Epoch, caller: ReadCaller,
    now: Instant
  ) {
    self.request = request
    self.name = name
    self.needed = needed
    self.era = era
    self.caller = caller
    began = now
    repeatAt = now + Self.patience
  }

  /// The coordinator's own answer, which comes first.
  var own: ReadAnswer? { answers.first }
  var answered: [ReplicaID] { answers.map(\.replica) }
  /// It has the coordinator's own answer, and needs more than that: a session may.
  var waitsForOthers: Bool { own != nil && (needed > 1 || merged == nil) }
  /// Enough have answered, and none of them lacks anything from before the stable time.
  var isMergedAndWhole: Bool { merged != nil && damaged.isEmpty }

  /// Questions for so many others as can be reached and have not been asked.
  mutating func ask(
    _ count: Int, _ number: UInt64, _ set: QuorumSet, _ peers: borrowing PeerTable
  ) -> [(QuorumMessage.Body, ReplicaID)] {
    // Not always the same one.
    let start = Int(truncatingIfNeeded: number & 0xFFFF)
    return questions(number, to: asked.next(count, of: set, startingAt: start, peers))
  }

  /// The same ones for those that have not answered: they may have been lost.
  mutating func repeatQuestions(_ number: UInt64, now: Instant) -> [(QuorumMessage.Body, ReplicaID)]
  {
    merged == nil ? questions(number, to: asked.again(answered, now: now)) : []
  }

  private func questions(
    _ number: UInt64, to replicas: [ReplicaID]
  ) -> [(QuorumMessage.Body, ReplicaID)] {
    guard let own, !replicas.isEmpty else { return [] }
    // What "the same" will be taken for.
    let known = own.record.policy == .lastWriteWins ? self.known?.live.last?.version : nil
    return replicas.map {
      (.read(operation: number, name, own.record.policy, known: known ?? .zero), $0)
    }
  }

  /// Questions for those whose answers are too old.
  func askAgain(_ number: UInt64) -> [(QuorumMessage.Body, ReplicaID)] {
    behind.map {
      (.read(operation: number, name, request.settings.conflict, known: .zero), $0)
    }
  }

  /// Takes an answer; the replicas that are to be sent what was merged.
  mutating func add(_ answer: ReadAnswer, _ set: QuorumSet) -> [ReplicaID] {
    if known == nil {
      known = answer.record
      if needed > 1 { heldBytes = answer.record.valueBytes }
    }
    if let at = answers.firstIndex(where: { $0.replica == answer.replica }) {
      answers[at].clock = max(answers[at].clock, answer.clock)
      guard merged == nil, behind.contains(answer.replica) else { return [] }
      answers[at] = answer
    } else {
      answers.append(answer)
    }
    // One answer has nothing to be merged or compared with.
    if needed == 1, merged == nil, answers.count == 1 {
      guard isAsNewAsSeen(answers) else {
        heldBytes = answer.record.valueBytes
        return []
      }
      merged = answer
      holders.append(answer.replica)
      return []
    }
    findDamage(answer)
    guard merged == nil else { return judge([answer]) }
    guard isMet(by: answers.map(\.replica), set) else { return [] }
    let all = ReadAnswer.merged(answers)
    behind = answers.filter { $0.isBehind(all) }.map(\.replica)
    // Others may be enough: a replica that is behind for long holds up no read.
    let fit = answers.filter { !behind.contains($0.replica) }
    guard isMet(by: fit.map(\.replica), set), isAsNewAsSeen(fit) else { return [] }
    merged = behind.isEmpty ? all : ReadAnswer.merged(fit)
    behind = []
    return judge(fit)
  }

  private func isMet(by replicas: [ReplicaID], _ set: QuorumSet) -> Bool {
    needed == 1 ? !replicas.isEmpty : set.isMet(request.level, by: replicas)
  }

  private mutating func findDamage(_ answer: ReadAnswer) {
    for other in answers where other.record != answer.record {
      if !damaged.contains(other.replica), !answer.lost(by: other).isEmpty {
        damaged.append(other.replica)
      }
      if !damaged.contains(answer.replica), !other.lost(by: answer).isEmpty {
        damaged.append(answer.replica)
      }
    }
  }

  /// Whether any answer is as new as what the client's session has seen.
  private func isAsNewAsSeen(_ answers: [ReadAnswer]) -> Bool {
    guard request.level == .session, let seen = request.terms.seen else { return true }
    return answers.contains { $0.covers(seen) }
  }

  private mutating func judge(_ answers: [ReadAnswer]) -> [ReplicaID] {
    guard let merged else { return [] }
    var lacking: [ReplicaID] = []
    for answer in answers {
      // What an answer has beyond what was merged is for the next read.
      var both = answer
      both.merge(merged)
      if damaged.contains(answer.replica) {
        let lost = merged.lost(by: answer)
        both.record.live.removeAll { lost.contains($0.version) }
      }
      let holdsAll = both.record.isEqual(
        to: answer.record, floor: both.stable, otherFloor: answer.stable)
      if holdsAll { holders.append(answer.replica) } else { lacking.append(answer.replica) }
    }
    repaired += lacking
    return lacking
  }

  /// Those that are to be sent what was merged again, since they have not said that they hold it:
  /// whoever had no room for it says nothing. Each time after twice as long: one whose disk can't
  /// keep up writes every copy to its log.
  mutating func repeatWriteBack(now: Instant) -> [ReplicaID] {
    let unconfirmed = repaired.filter { !holders.contains($0) }
    guard !unconfirmed.isEmpty, now >= repeatAt else { return [] }
    repeatAt = now + (now - began)
    return unconfirmed
  }

  mutating func holds(_ replica: ReplicaID) {
    if !holders.contains(replica) { holders.append(replica) }
  }

  /// The answer, once enough replicas hold it. `time`: this replica's clock, which is above those
  /// of all that have answered.
  mutating func result(at time: HybridTime, _ set: QuorumSet) -> ReadAnswer? {
    guard let merged, request.level == .session || isMet(by: holders, set) else { return nil }
    let end = merged.record.live.map(\.expiry).filter { $0 > .zero && $0 <= time }.max()
    guard let end, needed > 1 else { return merged }
    behind = answers.dropFirst().filter { $0.clock < end }.map(\.replica)
    let fit = answers.map(\.replica).filter { !behind.contains($0) }
    guard isMet(by: fit, set) else { return nil }
    behind = []
    return merged
  }
}
