package import KVBase
import KVCommand
import KVHost
package import KVLog
internal import KVNodeContract

/// Checks Raft's safety properties from outside the core, with which it shares no code.
///
/// The driver passes in the records that nodes persist, the entries that they apply and the events
/// that they emit. Each entry is examined once per replica.
package struct RaftChecks: Sendable {
  struct Committed: Sendable {
    var fingerprint: EntryFingerprint
    /// The term in which a replica was first seen to commit the entry. The actual commit happened
    /// in this term or an earlier one.
    var learnedInTerm: UInt64
  }

  struct Group: Sendable {
    /// The node that leads each term.
    var leaders: [UInt64: Int] = [:]
    /// For each log index, every entry that any replica has had there, with the term of the
    /// preceding entry. Element 0 is log index 1.
    var seen: [[(mark: EntryFingerprint, previousTerm: UInt64)]] = []
    /// The committed log. Element 0 is log index 1.
    var committed: [Committed] = []
    /// The state digest at each applied index.
    var digests: [UInt64: UInt64] = [:]
    var replicas: [ReplicaView]
    var identities: ReplicaIdentities
    /// The durable log contents of each node.
    var disks: [DurableLog]
    var configurations = ConfigurationLedger()
    /// The result of each entry on the first replica that applied it. Element 0 is log index 1.
    var results: [CommandResult] = []

    /// Node indexes of the voters in the last committed configuration; all nodes if none is known.
    var voters: [Int] { configurations.voters(committing: .max)?.first ?? Array(replicas.indices) }
  }

  var groups: [Group]
  /// Maximum size of a follower's committed but unapplied entries, in bytes. Above this limit the
  /// follower accepts no more entries.
  var backlogBytes = NodeLimits.backlogBytes
  private(set) var found: [(check: Check, what: String)] = []
  /// Number of entries compared, for the run's report.
  package private(set) var entriesChecked: UInt64 = 0
  package private(set) var elections: UInt64 = 0

  /// The numbers of each node's latest log write and of its latest durable one.
  var writes: [(submitted: UInt64, durable: UInt64)]
  /// Whether each node has so many writes in flight that it holds back further records. Its log may
  /// then still end with entries that its core has replaced.
  private var holdsRecords: [Bool]

  package init(nodes: Int, groups: Int) {
    writes = Array(repeating: (0, 0), count: nodes)
    holdsRecords = Array(repeating: false, count: nodes)
    self.groups = Array(
      repeating: Group(
        replicas: Array(repeating: ReplicaView(), count: nodes),
        identities: ReplicaIdentities(nodes: nodes),
        disks: Array(repeating: DurableLog(), count: nodes)),
      count: groups)
  }

  /// Discards the state tracked for a node whose disk is replaced. Replicas created on the new disk
  /// are different replicas.
  mutating func forget(_ node: NodeID) {
    for group in groups.indices {
      let at = Int(node.rawValue) - 1
      groups[group].identities.loseDisk(of: at, groups[group].replicas[at])
      groups[group].replicas[at] = ReplicaView()
      groups[group].disks[at] = DurableLog()
    }
  }

  package mutating func removeFindings() -> [(check: Check, what: String)] {
    defer { found = [] }
    return found
  }

  package var hasFound: Bool { !found.isEmpty }

  mutating func report(_ check: Check, _ what: String) {
    if found.count < 32 { found.append((check, what)) }
  }

  func name(_ node: Int) -> String { "n\(node + 1)" }

  // MARK: Event loop outputs

  /// Checks the log records and events that a node produced in one event loop iteration.
  package mutating func turn(
    of node: NodeID, persists: [(number: UInt64, records: [LogRecord])], events: [NodeEvent]
  ) {
    let at = Int(node.rawValue) - 1
    var truncations: [(group: Int, index: UInt64, term: UInt64)] = []
    var appended: [(group: Int, from: UInt64)] = []
    for persist in persists {
      for record in persist.records {
        observe(
          record, number: persist.number, of: at, truncations: &truncations, appended: &appended)
      }
    }
    if let last = persists.last { writes[at].submitted = last.number }
    let heldRecords: Bool = holdsRecords[at]
    holdsRecords[at] =
      writes[at].submitted >= writes[at].durable + UInt64(HostLimits.persistsInFlight)
    for group in groups.indices where heldRecords { compareCommitted(group, at) }
    let before = truncations.map { groups[$0.group].replicas[at].isLeader }
    for event in events { observe(event, of: at) }
    for (position, truncation) in truncations.enumerated() where before[position] {
      let replica = groups[truncation.group].replicas[at]
      if replica.isLeader && replica.term == truncation.term {
        report(
          .leaderAppendOnly,
          "\(name(at)) overwrote entry \(truncation.index) while leading g\(truncation.group) in "
            + "term \(truncation.term)")
      }
    }
    for (group, from) in appended {
      inferLeaders(group, at, from: from)
      compareCommitted(group, at)
    }
  }

  private mutating func observe(
    _ record: LogRecord, number: UInt64, of node: Int,
    truncations: inout [(group: Int, index: UInt64, term: UInt64)],
    appended: inout [(group: Int, from: UInt64)]
  ) {
    switch record {
    case .hardState(let id, let state): observe(state, number: number, Int(id.rawValue), node)
    case .entries(let id, let entries):
      let group = Int(id.rawValue)
      guard let first = entries.first else { return }
      let start = first.index.rawValue
      let replica = groups[group].replicas[node]
      if start > replica.last + 1 || start <= replica.base {
        report(
          .logMatching,
          "\(name(node)) wrote entry \(start) of g\(group), which neither continues nor overwrites "
            + "its log of entries \(replica.base + 1) to \(replica.last)")
        return
      }
      if start <= replica.last {
        truncations.append((group, start, replica.term))
        checkTruncation(group, node, from: start)
        groups[group].replicas[node].truncate(from: start)
      }
      checkBacklog(group, node, entries)
      for entry in entries { append(entry, group, node) }
      groups[group].replicas[node].awaits(number)
      wroteEntries(group, node, number, from: start)
      appended.append((group, start))
    case .reset(let id, let generation, let index, let term, let configuration):
      let group = Int(id.rawValue)
      checkReset(group, node, index.rawValue, term.rawValue, generation)
      if let problem = groups[group].identities.reset(to: index, configuration, on: node) {
        report(.admission, "\(name(node)) \(problem) of g\(group)")
      }
      // A joining replica does not know the group's voters yet.
      if !configuration.voters.isEmpty {
        checkConfiguration(configuration, asOf: index.rawValue, group, node, "a log reset")
      }
      groups[group].replicas[node].reset(
        base: index.rawValue, term: term.rawValue, generation: generation)
      groups[group].replicas[node].awaits(number, generation)
      groups[group].disks[node].submitReset(number, base: index.rawValue, generation)
    case .generation(let id, let generation):
      let group = Int(id.rawValue)
      groups[group].replicas[node].replaceState(by: generation)
      groups[group].replicas[node].awaits(number, generation)
      groups[group].disks[node].submitGeneration(number, generation)
    case .removed(let id):
      groups[Int(id.rawValue)].identities.remove(from: node)
      groups[Int(id.rawValue)].replicas[node].remove()
      groups[Int(id.rawValue)].disks[node].submitRemoval(number)
    case .data: break
    }
  }

  private mutating func observe(_ state: HardState, number: UInt64, _ group: Int, _ node: Int) {
    let old = groups[group].replicas[node].hardState
    if state.term < old.term {
      report(
        .oneVote,
        "the term of \(name(node)) in g\(group) decreased from \(old.term) to \(state.term)")
    }
    if state.term == old.term, let vote = old.vote, state.vote != vote {
      let new = state.vote.map { "\($0)" } ?? "no candidate"
      report(
        .oneVote,
        "\(name(node)) voted for \(vote) and then for \(new) in term \(state.term) of g\(group)")
    }
    groups[group].replicas[node].hardState = state
    groups[group].replicas[node].awaits(number, state)
    groups[group].disks[node].submitHardState(number, state)
  }

  private mutating func append(_ entry: LogEntry, _ group: Int, _ node: Int) {
    let index = entry.index.rawValue
    let last = groups[group].replicas[node].last
    guard index == last + 1 else {
      report(
        .logMatching,
        "\(name(node)) wrote entry \(index) of g\(group) out of order, after entry \(last)")
      return
    }
    entriesChecked += 1
    let mark = EntryFingerprint(entry)
    let previousTerm = groups[group].replicas[node].term(at: index - 1) ?? 0
    if mark.term < previousTerm {
      report(
        .logMatching,
        "terms decrease in the log of g\(group) on \(name(node)): entry \(index) has term "
          + "\(mark.term), but the preceding entry has term \(previousTerm)")
    }
    groups[group].replicas[node].append(mark)
    groups[group].configurations.wrote(entry, mark)
    while groups[group].seen.count < Int(index) { groups[group].seen.append([]) }
    let position = Int(index) - 1
    if let known = groups[group].seen[position].first(where: { $0.mark.term == mark.term }) {
      if known.mark != mark || known.previousTerm != previousTerm {
        report(
          .logMatching,
          "two replicas of g\(group) disagree about entry \(index) of term \(mark.term): on "
            + "\(name(node)), the entry has different contents or follows an entry of a different "
            + "term")
      }
    } else {
      groups[group].seen[position].append((mark, previousTerm))
      if let leader = groups[group].leaders[mark.term], leader != node {
        report(
          .electionSafety,
          "\(name(node)) created entry \(index) of term \(mark.term) in g\(group), but "
            + "\(name(leader)) is the leader of that term")
      }
    }
  }

  /// Records the first node to write an entry of a term as that term's leader, even if it has not
  /// reported its role yet.
  private mutating func inferLeaders(_ group: Int, _ node: Int, from: UInt64) {
    let replica = groups[group].replicas[node]
    guard from <= replica.last else { return }
    for index in from...replica.last {
      guard let term = replica.term(at: index), groups[group].leaders[term] == nil else {
        continue
      }
      groups[group].leaders[term] = node
    }
  }

  private mutating func checkTruncation(_ group: Int, _ node: Int, from index: UInt64) {
    let replica = groups[group].replicas[node]
    guard index <= UInt64(groups[group].committed.count), let mark = replica.fingerprint(at: index),
      groups[group].committed[Int(index) - 1].fingerprint == mark
    else { return }
    report(
      .leaderCompleteness,
      "\(name(node)) removed committed entry \(index) of term \(mark.term) in g\(group)")
  }

  /// Checks a log reset, which occurs when a replica is created or installs a snapshot.
  private mutating func checkReset(
    _ group: Int, _ node: Int, _ index: UInt64, _ term: UInt64, _ generation: Generation
  ) {
    let replica = groups[group].replicas[node]
    if let present = replica.generation, generation <= present {
      report(
        .stateMachineSafety,
        "\(name(node)) reset its log of g\(group) with snapshot generation \(generation), which "
          + "is not newer than its current generation \(present)")
    }
    if index < replica.appliedIndex || index < replica.base || index == 0 && replica.last > 0 {
      report(
        .applyOrder,
        "\(name(node)) reset its log of g\(group) back to entry \(index), although it had applied "
          + "entries up to \(replica.appliedIndex) and logged entries up to \(replica.last)")
    }
    guard index > 0 else { return }
    if replica.term(at: index) == term, replica.last > index {
      report(
        .durability,
        "\(name(node)) discarded entries \(index + 1) to \(replica.last) of g\(group), which "
          + "continue its snapshot")
    }
    guard index <= UInt64(groups[group].committed.count) else {
      report(
        .stateMachineSafety,
        "\(name(node)) installed a snapshot of g\(group) up to entry \(index), but only "
          + "\(groups[group].committed.count) entries are known to be committed")
      return
    }
    let committed = groups[group].committed[Int(index) - 1].fingerprint
    if committed.term != term {
      report(
        .stateMachineSafety,
        "\(name(node)) installed a snapshot of g\(group) that ends at entry \(index) with term "
          + "\(term), but the committed entry at that index has term \(committed.term)")
    }
  }

  /// Checks a configuration against the committed log at `index`. Does nothing if `index` is not
  /// committed. `who` names the configuration's source in the violation message.
  mutating func checkConfiguration(
    _ configuration: GroupConfiguration, asOf index: UInt64, _ group: Int, _ node: Int,
    _ who: String
  ) {
    guard index <= UInt64(groups[group].committed.count) else { return }
    guard let known = groups[group].configurations.check(configuration, asOf: index) else { return }
    // A joining replica records itself as a learner before the group has committed that change.
    let own = configuration.learners.filter { Int($0.node.rawValue) - 1 == node }
    if own.contains(where: { known.adding(learner: $0) == configuration }) { return }
    report(
      .configuration,
      "wrong Raft configuration for g\(group) at entry \(index) on \(name(node)): \(who) has "
        + "\(configuration), but the committed log has \(known)")
  }

  // MARK: Events

  private mutating func observe(_ event: NodeEvent, of node: Int) {
    switch event {
    case .role(let id, let role, let term, _):
      let group = Int(id.rawValue)
      groups[group].replicas[node].term = term.rawValue
      let wasLeader = groups[group].replicas[node].isLeader
      groups[group].replicas[node].isLeader = role == .leader
      if role == .leader {
        checkLeader(group, node, term: term.rawValue, isNew: !wasLeader)
      }
    case .committed(let id, let index):
      let group = Int(id.rawValue)
      let claimed = max(groups[group].replicas[node].commitClaimed, index.rawValue)
      groups[group].replicas[node].commitClaimed = claimed
      compareCommitted(group, node)
    case .snapshotInstalled(let id, let index, _):
      groups[Int(id.rawValue)].replicas[node].appliedIndex = index.rawValue
    case .configuration, .round, .peer, .connectionRefused, .note: break
    }
  }

  private mutating func checkLeader(_ group: Int, _ node: Int, term: UInt64, isNew: Bool) {
    if let other = groups[group].leaders[term], other != node {
      report(
        .electionSafety,
        "\(name(other)) and \(name(node)) both lead g\(group) in term \(term)")
    }
    groups[group].leaders[term] = node
    guard isNew else { return }
    elections += 1
    let replica = groups[group].replicas[node]
    // By the Log Matching property, holding the last committed entry implies holding all earlier
    // ones.
    guard let at = groups[group].committed.lastIndex(where: { $0.learnedInTerm < term }) else {
      return
    }
    let index = UInt64(at) + 1
    if index <= replica.base { return }
    let mark = groups[group].committed[at].fingerprint
    if replica.fingerprint(at: index) != mark {
      report(
        .leaderCompleteness,
        "\(name(node)) leads g\(group) in term \(term), but its log lacks committed entry \(index) "
          + "of term \(mark.term). The entry was committed in term "
          + "\(groups[group].committed[at].learnedInTerm) or before")
    }
  }

  /// Checks the entries that `node` reports as committed against those of other replicas. Entries
  /// that the node has not written to its own log yet are checked later.
  private mutating func compareCommitted(_ group: Int, _ node: Int) {
    let replica = groups[group].replicas[node]
    let through = min(replica.commitClaimed, replica.last)
    guard through > replica.commitSeen, replica.isLeader || !holdsRecords[node] else { return }
    var at = max(replica.commitSeen, replica.base) + 1
    groups[group].replicas[node].commitSeen = through
    while at <= through {
      if let mark = replica.fingerprint(at: at) { checkCommitted(group, node, index: at, mark) }
      at += 1
    }
  }

  /// Checks a replica's committed entry against the entry that other replicas committed at `index`.
  mutating func checkCommitted(_ group: Int, _ node: Int, index: UInt64, _ mark: EntryFingerprint) {
    let count = UInt64(groups[group].committed.count)
    if index <= count {
      let known = groups[group].committed[Int(index) - 1].fingerprint
      if known != mark {
        report(
          .stateMachineSafety,
          "two different entries were committed at index \(index) of g\(group): first one of term "
            + "\(known.term), then one of term \(mark.term) on \(name(node))")
      }
      return
    }
    guard index == count + 1 else {
      report(
        .stateMachineSafety,
        "\(name(node)) committed entry \(index) of g\(group) out of order, before entry "
          + "\(count + 1)")
      return
    }
    groups[group].committed.append(
      Committed(fingerprint: mark, learnedInTerm: groups[group].replicas[node].term))
    groups[group].configurations.committed(index, mark)
    let sets = groups[group].configurations.voters(
      committing: index, by: groups[group].replicas[node])
    for voters in sets ?? [groups[group].voters] {
      let holders =
        voters.count { groups[group].replicas[$0].holds(mark, at: index) }
        + groups[group].identities.lost.count { $0.holds(mark, at: index) }
      guard holders * 2 <= voters.count else { continue }
      report(
        .durableMajority,
        "\(name(node)) committed entry \(index) of term \(mark.term) in g\(group), but it is "
          + "durable on only \(holders) of \(voters.count) voters")
    }
  }
}
