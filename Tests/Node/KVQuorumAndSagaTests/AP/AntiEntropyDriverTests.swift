import KVBase
import KVLeaderless
import Testing

@testable import KVAPEngine
@testable import KVNodeCore

/// Tests the anti-entropy driver in isolation.
@Suite struct AntiEntropyDriverTests {
  private let replicas = (1...3).map { ReplicaID(node: NodeID(UInt32($0))) }
  private let now = Instant(nanoseconds: 1_000_000_000)

  /// Runs a round up to the point at which it needs a scrub of all records.
  private func scrubs(_ driver: inout AntiEntropyDriver, _ round: UInt64, isRepair: Bool = false) {
    _ = driver.begin(round, replicas, mayRepair: isRepair, now: now)
    let mark = HybridTime(milliseconds: 9000)
    for replica in replicas {
      _ = driver.receive(
        .mark(round: round, mark, holders: isRepair ? .zero : nil), from: .init(replica: replica),
        stableTime: .zero, now: now)
    }
    for replica in replicas {
      _ = driver.receive(
        .fenced(round: round, nil), from: .init(replica: replica), stableTime: .zero, now: now)
    }
    #expect(driver.roundAwaitingScrub == round)
  }

  @Test func aScrubWaitsForHintedHandoffUpToALimit() {
    var driver = AntiEntropyDriver()
    scrubs(&driver, 1)
    #expect(!driver.defersScrub(lastHintBatchAt: nil, now: now))
    #expect(driver.defersScrub(lastHintBatchAt: now, now: now + .milliseconds(100)))
    #expect(!driver.defersScrub(lastHintBatchAt: now, now: now + .seconds(1)))
    let within = now + .seconds(59)
    let beyond = now + .seconds(61)
    #expect(driver.defersScrub(lastHintBatchAt: within, now: within))
    #expect(!driver.defersScrub(lastHintBatchAt: beyond, now: beyond))
  }

  /// The earlier scrub has not compared the writes made since, which the later round would commit.
  @Test func aScrubStartedForAnEarlierRoundDoesNotCompleteALaterOne() {
    var driver = AntiEntropyDriver()
    scrubs(&driver, 1)
    // A replica is briefly unreachable, which aborts the round.
    driver.tick(areAllReachable: false, now: now)
    #expect(driver.isIdle)
    scrubs(&driver, 2)
    let end = HybridTime(milliseconds: 9000)
    #expect(driver.scrubEnded(1, equalThrough: end, now: now).isEmpty)
    #expect(driver.roundAwaitingScrub == 2)
    guard case .request(.commit, _)? = driver.scrubEnded(2, equalThrough: end, now: now).first
    else {
      Issue.record("not committed")
      return
    }
  }

  @Test func aScrubResumesOnlyForTheSameReplicasAndKindOfRound() {
    var driver = AntiEntropyDriver()
    scrubs(&driver, 1)
    func resumes(epoch: UInt64 = 2, through: UInt64 = 5, isRepair: Bool = false) -> Bool {
      let last = ScrubCursor(epoch: Epoch(epoch), through: HybridTime(through), isRepair: isRepair)
      return driver.scrubCursor(resuming: last, in: Epoch(2), repaired: .zero) == last
    }
    #expect(resumes())
    #expect(!resumes(epoch: 1) && !resumes(through: 0) && !resumes(isRepair: true))
  }

  /// Two repair rounds within a second have the same target time.
  @Test func aRepairRoundContinuesItsOwnScrub() {
    var driver = AntiEntropyDriver()
    scrubs(&driver, 1, isRepair: true)
    let repaired = HybridTime(milliseconds: 9000)
    var cursor: ScrubCursor? = driver.scrubCursor(resuming: nil, in: Epoch(2), repaired: repaired)
    cursor?.after = "k"
    #expect(cursor?.isRepair == true && cursor?.through == repaired)
    #expect(driver.scrubCursor(resuming: cursor, in: Epoch(2), repaired: repaired) == cursor)
  }

  /// One bucket differs in each second, and the first request lists the seconds 1 to 16.
  @Test func aLongExchangeCommitsTheSecondsThatItHasFinished() {
    var driver = AntiEntropyDriver()
    func respond(at time: Instant, _ response: (UInt64) -> AntiEntropyMessage)
      -> [AntiEntropyDriver.Action]
    {
      replicas.flatMap {
        driver.receive(
          response($0.rawValue), from: .init(replica: $0), stableTime: .zero, now: time)
      }
    }
    _ = driver.begin(1, replicas, now: now)
    _ = respond(at: now) { _ in .mark(round: 1, HybridTime(milliseconds: 40_000)) }
    _ = respond(at: now) { replica in
      let sum = RecordSum(low: replica, high: 0, count: 1)
      return .fenced(round: 1, (1...40).map { SlotSum(RecentSlot(second: $0, bucket: 0), sum) })
    }
    let key = KeyDigest(KeyName(.default, "key"), RecordDigest(low: 1, high: 1))
    let actions: [AntiEntropyDriver.Action] = respond(at: now + .seconds(3)) { _ in
      .listed(round: 2, [key])
    }
    let commit: APMessage.Body = .round(.commit(through: HybridTime(milliseconds: 16_000)))
    #expect(actions.first?.messages.first?.0 == commit)
    #expect(driver.isPartial && driver.lastCommittedStart == .zero)
  }

  /// A hybrid clock that is ahead of the wall clock stands still, so two rounds can start at the
  /// same time. They need different numbers, or a late response could commit a time that its sender
  /// has not fenced.
  @Test func aLateResponseDoesNotCountForTheNextRoundWithTheSameTime() {
    var driver = AntiEntropyDriver()
    func round(through second: UInt64, answeredBy answering: ArraySlice<ReplicaID>) -> UInt64 {
      let orders = driver.begin(7, replicas, now: now)
      guard case .request(let prepare, _)? = orders.first else { return 0 }
      for replica in replicas {
        _ = driver.receive(
          .mark(round: prepare.round, HybridTime(milliseconds: second * 1000)),
          from: .init(replica: replica),
          stableTime: .zero, now: now)
      }
      for replica in answering {
        _ = driver.receive(
          .fenced(round: prepare.round, []), from: .init(replica: replica), stableTime: .zero,
          now: now)
      }
      return prepare.round
    }
    let first = round(through: 8, answeredBy: replicas.prefix(2))
    driver.tick(areAllReachable: false, now: now)
    let second = round(through: 9, answeredBy: replicas.prefix(2))
    for (number, isCommitted) in [(first, false), (second, true)] {
      let orders = driver.receive(
        .fenced(round: number, []), from: .init(replica: replicas[2]), stableTime: .zero, now: now)
      #expect(orders.isEmpty != isCommitted)
    }
  }

  /// Each replica responds with at most one page, and lacks the records of all others.
  @Test func eachTransferOfARoundFitsIntoAPage() throws {
    let replicas = (1...7).map { ReplicaID(node: NodeID(UInt32($0))) }
    let value = Bytes([UInt8](repeating: 7, count: Limits.pageBytes / 2 - 100))
    let records = replicas.flatMap { replica in
      (1...2).map { number in
        let version = Version(time: HybridTime(milliseconds: 8000), replica: replica)
        return KeyedRecord(
          KeyName(KeyspaceID(3), Bytes("\(replica.node)-\(number)")),
          APRecord(.lastWriteWins, live: [VersionedValue(version, value)]))
      }
    }
    let slot = RecentSlot(second: 8, bucket: 0)
    var driver = AntiEntropyDriver()
    var waiting = driver.begin(1, replicas, now: now)
    var given = 0
    while !waiting.isEmpty {
      var next: [AntiEntropyDriver.Action] = []
      for order in waiting {
        switch order {
        case .request(.commit, _): #expect(given == records.count * (replicas.count - 1))
        case .request(let question, let asked):
          for replica in asked {
            let own = records.filter { $0.record.live[0].version.replica == replica }
            let answer: AntiEntropyMessage
            switch question {
            case .prepare(let round): answer = .mark(round: round, HybridTime(milliseconds: 9000))
            case .fence(let round, _):
              var sum = RecordSum()
              sum.add(RecordDigest(low: replica.rawValue, high: 0))
              answer = .fenced(round: round, [SlotSum(slot, sum)])
            case .list(let round, _):
              answer = .listed(
                round: round,
                own.map { KeyDigest($0.name, RecordDigest(low: 1, high: 1)) })
            case .fetch(let round, let names):
              answer = .fetched(
                round: round, own.filter { names.contains($0.name) }, of: names.count)
            default: continue
            }
            next += driver.receive(
              answer, from: .init(replica: replica), stableTime: .zero, now: now)
          }
        case .transfer(let number, let records, let replica):
          let bytes = records.reduce(0) { $0 + $1.record.encoded.count }
          #expect(bytes <= Limits.pageBytes)
          given += records.count
          next += driver.acknowledged(number, to: replica, now: now)
        case .committed: continue
        }
      }
      waiting = next
    }
    #expect(given > 0)
  }

  /// The network can duplicate a response. If the duplicate counted for the keys requested next,
  /// the round could commit a stable time above records that only one replica has.
  @Test func aDuplicateResponseDoesNotCountForTheNextRequest() {
    let replicas = (1...3).map { ReplicaID(node: NodeID(UInt32($0))) }
    let version = Version(time: HybridTime(milliseconds: 8000), replica: replicas[2])
    let records = (0..<200).map { number in
      KeyedRecord(
        KeyName(KeyspaceID(3), Bytes("\(1000 + number)")),
        APRecord(.lastWriteWins, live: [VersionedValue(version, "value")]))
    }
    var driver = AntiEntropyDriver()
    var waiting = driver.begin(1, replicas, now: now)
    var last: AntiEntropyMessage?
    var given: [KeyName] = []
    func receive(_ answer: AntiEntropyMessage, _ replica: ReplicaID) -> [AntiEntropyDriver.Action] {
      driver.receive(answer, from: .init(replica: replica), stableTime: .zero, now: now)
    }
    while !waiting.isEmpty {
      var next: [AntiEntropyDriver.Action] = []
      for order in waiting {
        switch order {
        case .request(let question, let asked):
          if let last { next += receive(last, replicas[2]) }
          for replica in asked {
            let own = replica == replicas[2] ? records : []
            switch question {
            case .prepare(let round):
              next += receive(.mark(round: round, HybridTime(milliseconds: 9000)), replica)
            case .fence(let round, _):
              var sum = RecordSum()
              sum.add(RecordDigest(low: UInt64(own.count), high: 0))
              let sums = [SlotSum(RecentSlot(second: 8, bucket: 0), sum)]
              next += receive(.fenced(round: round, sums), replica)
            case .list(let round, _):
              let outlines = own.map { KeyDigest($0.name, RecordDigest(low: 1, high: 1)) }
              next += receive(.listed(round: round, outlines), replica)
            case .fetch(let round, let names):
              let answer = AntiEntropyMessage.fetched(
                round: round, own.filter { names.contains($0.name) }, of: names.count)
              if replica == replicas[2] { last = answer }
              next += receive(answer, replica)
            default: continue
            }
          }
        case .transfer(let number, let records, let replica):
          if replica == replicas[0] { given += records.map(\.name) }
          next += driver.acknowledged(number, to: replica, now: now)
        case .committed: continue
        }
      }
      waiting = next
    }
    #expect(given == records.map(\.name))
  }
}
