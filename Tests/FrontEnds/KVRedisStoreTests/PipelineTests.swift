import KVBase
import KVClientCore
import KVCommand
import KVRESP
import KVRedisCommands
import KVWire
import TestSupport
import Testing

@testable import KVRedisStore

@Suite(.ownProcess) struct PipelineTests {
  private static let templates = [
    "SET K 1", "SET K x", "SET K 2 NX", "SET K 3 XX EX 50", "SET K 4 KEEPTTL", "SET K 5 IFEQ 1",
    "SET K 9223372036854775807", "SETNX K 6", "INCR K", "APPEND K 0", "DEL K K", "DELIFEQ K 1",
    "MSET K 1 K 2", "EXPIRE K 70", "GET K", "TTL K", "MGET K K", "EXISTS K K", "PERSIST K",
    "RENAME K K", "GETSET K 7", "GETDEL K", "MSETNX K 1 K 2", "EXPIRE K 60 GT", "EXPIRE K 0",
  ]

  @Test(arguments: [1, 2, 3] as [UInt64])
  func batchesGiveTheRepliesOfSingleCommands(seed: UInt64) async throws {
    var fixture = try Fixture()
    var random = SeededRandom(seed: seed)
    var model = KeyView(wallMilliseconds: 0)
    for round in 0..<120 {
      // The first 14 templates are native writes, which form long batches.
      let choices = round % 3 == 0 ? 14 : UInt64(Self.templates.count)
      let lines = (0...random.below(round % 2 == 0 ? 30 : 4)).map { _ in
        Self.templates[Int(random.below(choices))].split(separator: " ")
          .map { $0 == "K" ? "k\(random.below(3))" : String($0) }.joined(separator: " ")
      }
      let expected = try lines.map(Fixture.parse).map {
        let command = try DataCommand(
          $0.spec.name, arguments: $0.arguments, database: 0, wallMilliseconds: 0)
        return model.evaluate(command).summary
      }
      if round % 4 == 0 || round % 4 == 3 {
        #expect(try await fixture.pipeline(lines) == expected, "\(lines)")
      } else {
        #expect(try await fixture.exec(lines) == "[\(expected.joined(separator: " "))]", "\(lines)")
      }
    }
  }

  @Test func batchesAreAsLongAsTheirRepliesAllow() async throws {
    let fixture = try Fixture()
    try await fixture.pipeline((0..<128).map { "SET k\($0) v" })
    #expect(fixture.writes == 1)
    let counts = try await fixture.pipeline(Array(repeating: "INCR n", count: 32))
    #expect(counts == (1...32).map { ":\($0)" })
    #expect(fixture.writes == 3)
  }

  @Test(arguments: ["INCR a", "INCRBYFLOAT a 1", "EXPIRE a 5"])
  func anUnknownOutcomeStopsThePipeline(command: String) async throws {
    let fixture = try Fixture()
    fixture.change {
      $0.beforeWrite = { _ in .unknown(Failure(.unavailable, .none, notStarted: false, "lost")) }
    }
    let replies = try await fixture.pipeline([command, "GET a", "SET a 5"])
    #expect(replies == ["-UNKNOWN", "-TRYAGAIN", "-TRYAGAIN"])
    #expect(fixture.writes == 1)
    #expect(try await fixture.pipeline(["SET a 5"]) == ["OK"])
  }

  @Test func anUnknownOutcomeAppliesToTheWholeBatch() async throws {
    let fixture = try Fixture()
    fixture.change {
      $0.beforeWrite = { _ in .unknown(Failure(.unavailable, .none, notStarted: false, "lost")) }
    }
    #expect(try await fixture.pipeline(["INCR a", "SET b 1"]) == ["-UNKNOWN", "-UNKNOWN"])
    #expect(fixture.writes == 1)
  }

  @Test func inputThatWaitedInTheSocketCountsAsPipelined() {
    let order = PipelineOrder()
    order.recordUnknownOutcome()
    let soon = ContinuousClock.now + .milliseconds(50)
    order.readingResumed()
    #expect(!order.admitsCommand(received: soon))
    #expect(order.admitsCommand(received: .now + .seconds(1)))
    order.readingResumed()
    #expect(order.admitsCommand(received: .now))
  }

  @Test func aCommandPastItsDeadlineIsNotSent() async throws {
    let fixture = try Fixture()
    try await fixture.pipeline(["GET a"])
    #expect(try await fixture.pipeline(["SET a 1"], age: .milliseconds(2950)) == ["-TRYAGAIN"])
    #expect(fixture.writes == 0)
  }

  @Test func aDenialFailsOnlyItsOwnCommand() async throws {
    let fixture = try Fixture()
    fixture.change { $0.unwritable = ["b"] }
    let replies = try await fixture.pipeline(["SET a 1", "SET b 1", "SET c 1", "PERSIST b"])
    #expect(replies == ["OK", "-NOPERM", "OK", "-NOPERM"])
  }

  @Test func keysBeyondOneTransactionCanOnlyBeRead() async throws {
    let fixture = try Fixture()
    let keys = (0..<200).map { "k\($0)" }.joined(separator: " ")
    let replies = try await fixture.pipeline(["SET k199 1", "DEL \(keys)", "EXISTS \(keys)"])
    #expect(replies == ["OK", "-ERR", ":1"])
  }

  @Test func repliesAreBounded() async throws {
    let fixture = try Fixture()
    try await fixture.pipeline(["SETRANGE a \(Limits.valueBytes - 1) x"])
    let gets = try Array(repeating: Fixture.parse("GET a"), count: 20)
    #expect(await fixture.store.run(gets[...], for: fixture.caller()).count == 8)
    #expect(try await fixture.pipeline(["MGET a a a a a a a a a"]) == ["-ERR"])
  }
}
