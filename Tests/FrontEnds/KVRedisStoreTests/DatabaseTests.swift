import KVBase
import KVClientCore
import KVCommand
import KVRESP
import TestSupport
import Testing

@testable import KVRedisStore

@Suite(.ownProcess) struct DatabaseTests {
  private func fixture(keys: Int) throws -> Fixture {
    let fixture = try Fixture()
    fixture.change {
      for number in 0..<keys {
        $0.records[Bytes("k\(number)")] = Record(version: LogIndex(1), value: "")
      }
    }
    return fixture
  }

  @Test(arguments: ["KEYS k?", "DBSIZE"], [3, 4])
  func aReadOfAllKeysRestartsThreeTimes(command: String, lostCuts: Int) async throws {
    let fixture = try fixture(keys: 1100)
    let expected: String = await fixture.onDatabase(command).summary
    #expect(expected == (command == "DBSIZE" ? ":1100" : "[k0 k1 k2 k3 k4 k5 k6 k7 k8 k9]"))
    fixture.change { $0.lostCuts = lostCuts }
    #expect(await fixture.onDatabase(command).summary == (lostCuts == 3 ? expected : "-TRYAGAIN"))
    #expect(fixture.cluster.state.withLock { $0.lostCuts } == 0)
  }

  @Test(arguments: ["KEYS *", "SCAN 0", "RANDOMKEY", "FLUSHDB"])
  func onlyKeysSavesViews(command: String) async throws {
    let fixture = try fixture(keys: TransactionLimits.visitedRecords + 1)
    _ = await fixture.onDatabase(command)
    let scans: [CallOptions] = fixture.cluster.state.withLock { $0.scans }
    let isWhole: Bool = command == "KEYS *"
    #expect(
      !scans.isEmpty && scans.allSatisfy { $0.usesCut == isWhole && $0.savesViews == isWhole })
  }

  @Test func scanReturnsEachMatchOnce() async throws {
    let fixture = try fixture(keys: 100)
    var cursor = "0"
    var found = [String]()
    repeat {
      let command = "SCAN \(cursor) MATCH k*7 COUNT 9"
      guard case .array(let reply) = await fixture.onDatabase(command),
        case .array(let repeated) = await fixture.onDatabase(command),
        case .array(let keys) = reply[1]
      else {
        Issue.record("\(command) failed")
        return
      }
      #expect(repeated[1].summary == reply[1].summary)
      found += keys.map(\.summary)
      cursor = reply[0].summary
    } while cursor != "0"
    #expect(found == stride(from: 7, to: 100, by: 10).map { "k\($0)" }.sorted())
    #expect(await fixture.onDatabase("SCAN 12345").summary == "-ERR")
  }

  @Test(arguments: ["FLUSHDB", "FLUSHALL"])
  func aLargeDatabaseIsFlushedInPages(command: String) async throws {
    let fixture = try fixture(keys: 4200)
    #expect(await fixture.onDatabase("RANDOMKEY").summary.hasPrefix("k"))
    #expect(await fixture.onDatabase("DBSIZE").summary == ":4200")
    #expect(await fixture.onDatabase(command).summary == "OK")
    #expect(await fixture.onDatabase("KEYS *").summary == "[]")
  }

  @Test func aDroppedKeyspaceIsCreatedAgain() async throws {
    let fixture = try Fixture()
    #expect(try await fixture.pipeline(["INCR a"]) == [":1"])
    fixture.change { $0 = FakeCluster.State() }
    #expect(try await fixture.pipeline(["INCR a"]) == [":1"])
  }

  @Test func aShardedKeyspaceNeedsOnePartition() async throws {
    var fixture = try Fixture()
    fixture.change { $0.keyspace = FakeCluster.keyspace(.default) }
    let replies = try await fixture.pipeline([
      "SET a 1", "SET b 1", "MSET {a}1 1 {a}2 2", "MGET a b c d", "DEL a b c d",
    ])
    #expect(replies == ["OK", "OK", "OK", "-CROSSSLOT", "-CROSSSLOT"])
    #expect(try await fixture.exec(["INCR a", "INCR b", "INCR c", "INCR d"]) == "-CROSSSLOT")
  }

  @Test func anAPKeyspaceRefusesAtomicCommands() async throws {
    var fixture = try Fixture()
    fixture.change { $0.keyspace = KeyspaceDescriptor(id: .default, name: "redis", mode: .ap) }
    let commands = ["INCR a", "SET a 1 NX", "SET a 1 KEEPTTL", "MGET a b", "EXPIRE a 1"]
    #expect(try await fixture.pipeline(commands) == commands.map { _ in "-ERR" })
    #expect(try await fixture.exec(["SET a 1"]) == "-ERR")
    #expect(await fixture.watch("a") == "-ERR")
    #expect(fixture.writes == 0)
  }
}
