import KVBase
import KVCommand
import Testing

@testable import KVState

/// The cached results that killed clients leave behind are bounded per group as well as per client.
@Suite struct SessionResultsTests {
  @Test func theResultsOfTheLeastRecentlyUsedSessionsAreEvicted() {
    var table = SessionTable(limit: 100, resultLimit: 10)
    var index: UInt64 = 0
    for random in 1...5 as ClosedRange<UInt64> {
      for sequence in 1...4 as ClosedRange<UInt64> {
        index += 1
        let use = SessionUse(
          stamp: SessionStamp(
            client: ClientID(createdMilliseconds: random, random: random), sequence: sequence,
            lowestUnacknowledged: 1), fingerprint: index, index: LogIndex(index),
          logTimeMilliseconds: 100)
        guard case .execute(let position) = table.admit(use) else {
          Issue.record("client \(random) was refused")
          return
        }
        table.cache(.done, of: use, admittedAt: position)
        #expect(table.sessions.reduce(0) { $0 + $1.results.count } <= 10)
      }
    }
    #expect(table.clients.map(\.random) == [4, 5])
  }

  private func use(
    _ client: UInt64, _ sequence: UInt64, acknowledgingBelow: UInt64 = 1, at index: UInt64
  ) -> SessionUse {
    SessionUse(
      stamp: SessionStamp(
        client: ClientID(createdMilliseconds: client, random: client), sequence: sequence,
        lowestUnacknowledged: acknowledgingBelow), fingerprint: index, index: LogIndex(index),
      logTimeMilliseconds: 100)
  }

  private func execute(_ use: SessionUse, _ table: inout SessionTable) {
    guard case .execute(let position) = table.admit(use) else {
      Issue.record("\(use) was refused")
      return
    }
    table.cache(.done, of: use, admittedAt: position)
  }

  @Test func acknowledgementsFreeSpace() {
    var table = SessionTable(limit: 100, resultLimit: 10)
    execute(use(1, 1, at: 1), &table)
    for sequence in 1...100 as ClosedRange<UInt64> {
      execute(use(2, sequence, acknowledgingBelow: sequence, at: 1 + sequence), &table)
    }
    #expect(table.clients.map(\.random) == [1, 2])
  }

  /// A restarted replica must evict the same sessions as the others. Otherwise one replica would
  /// refuse a retry that another executes.
  @Test func aReloadedTableEvictsTheSameSessions() {
    var table = SessionTable(limit: 100, resultLimit: 10)
    for number in 1...10 as ClosedRange<UInt64> {
      execute(use(1 + number / 4, number, at: number), &table)
    }
    var loaded = SessionTable(limit: 100, resultLimit: 10)
    for session in table.sessions { _ = loaded.insert(session) }
    #expect(loaded.clients == table.clients && table.count == 3)
    execute(use(9, 1, at: 11), &table)
    execute(use(9, 1, at: 11), &loaded)
    #expect(table.count == 3)
    #expect(loaded.clients == table.clients)
    #expect(loaded.cutoffMilliseconds == table.cutoffMilliseconds)
  }
}
