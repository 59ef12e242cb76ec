import KVBase
import KVLeaderless
import KVState

@testable import KVNodeCore

/// What a test holds back of a node's ap plane, as files that are slow to read would.
struct QuorumHolds {
  /// No record is in memory: entries that need one wait while this is set.
  var lookups = false
  /// Reads of records began, and end once `releaseReads` is called.
  var reads = false
  /// Only those of this key; `nil`: of every key.
  var readsOf: Bytes?
  /// Bytes of entries that were handed to the state.
  var appliedBytes = 0
  fileprivate var parked: [ParkedAPApply] = []
  fileprivate var answers: [(number: UInt64, answer: APQueryResponse)] = []
  /// Those that the log brought back at the start.
  fileprivate var hasTakenSteps = false
}

extension TestNode {
  func carryOutQuorums(_ asked: NodeOutputs, _ now: Now) throws {
    if !asked.apApplies.isEmpty || !quorumHolds.hasTakenSteps {
      quorumHolds.hasTakenSteps = true
      try apply(asked.apApplies, now)
    }
    for read in asked.apReads {
      guard let answer = try quorums.read(read.partition, read.query, tier: .all) else { continue }
      if quorumHolds.reads, case .record(let name, _) = read.query,
        quorumHolds.readsOf ?? name.key == name.key
      {
        quorumHolds.answers.append((read.number, answer))
      } else {
        core.step(.apRead(read.number, answer), now: now, into: &outputs)
      }
    }
  }

  private func apply(_ requests: [APApplyRequest], _ now: Now) throws {
    for entries in requests.flatMap(\.batches) {
      var writer = ByteWriter()
      entries.encode(into: &writer)
      quorumHolds.appliedBytes += writer.count
    }
    let missesMemory = machines.store.missesMemory
    machines.store.missesMemory = quorumHolds.lookups
    var outcome = try quorums.apply(requests, tier: .memory)
    machines.store.missesMemory = missesMemory
    quorumHolds.parked += outcome.parked
    core.step(.apApplied(outcome.results), now: now, into: &outputs)
    while !outcome.backgroundTasks.isEmpty {
      for partition in outcome.backgroundTasks { try quorums.runBackgroundTask(partition) }
      outcome = try quorums.apply([], tier: .memory)
      core.step(.apApplied(outcome.results), now: now, into: &outputs)
    }
  }

  /// The records that entries wait for are read, and those of later ones at once.
  func releaseLookups(_ now: Now) throws {
    quorumHolds.lookups = false
    while !quorumHolds.parked.isEmpty {
      let parked = quorumHolds.parked.removeFirst()
      try apply([parked.resumed(with: try machines.lookUp(parked.keys[...]))], now)
    }
    try endTurn(now)
  }

  /// Answers that are as of the time when they were asked for.
  func releaseReads(_ now: Now) throws {
    quorumHolds.reads = false
    let answers = quorumHolds.answers
    quorumHolds.answers = []
    for (number, answer) in answers { try give(.apRead(number, answer), now) }
  }
}
