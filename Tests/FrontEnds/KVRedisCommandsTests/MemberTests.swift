import KVBase
import KVCommand
import KVNodeContract
import KVRESP
import Testing

@testable import KVRedisCommands

/// `Tests/System/test_valkey.py` compares the replies with Valkey's. These tests cover the rest.
struct MemberTests {
  private let database = MemoryDatabase()

  private func strings(_ reply: RESPValue) -> [String] {
    switch reply {
    case .bulk(let bytes), .double(let bytes): [bytes.text ?? ""]
    case .array(let items), .set(let items): items.flatMap(strings)
    default: []
    }
  }

  private func add(_ numbers: Range<Int>) {
    database.run("sadd s " + numbers.map(String.init).joined(separator: " "))
  }

  @Test(arguments: [
    ("0.1", "0.1"), ("-1e18", "-1000000000000000000"), ("5e18", "5e+18"), ("1e-5", "0.00001"),
    ("0.0001234", "1.234e-4"), ("1e23", "99999999999999990000000"), ("4.9e-324", "5e-324"),
    ("-0", "0"), ("+Infinity", "inf"),
  ])
  func scoresHaveValkeysText(given: String, expected: String) {
    database.run("zadd z \(given) a")
    #expect(database.run("zscore z a") == .double(Bytes(expected)))
  }

  @Test func anInlineJobEndsBeforeItWouldHaveToBeRepeated() throws {
    database.run("set k " + String(repeating: "v", count: 200_000))
    database.context.isInline = true
    let calls = Array(repeating: RedisCall(.pipeline, [["strlen", "k"]]), count: 30)
    let outcome = try database.job { dataset in
      var runner = CallRunner(dataset, Locked(LargeResults()))
      return try runner.run(calls, answers: calls.map { _ in nil })
    }
    let served = outcome.results.count
    #expect(served > 1 && served < calls.count)
  }

  @Test(arguments: [5, 300])
  func aRangeOfMembersIgnoresScoresThatRiseWithThem(count: Int) {
    database.run("zadd z " + (0..<count).map { "\($0 / 2) \(1000 + $0)" }.joined(separator: " "))
    let names = (count - 3..<count).map { String(1000 + $0) }
    let low = names[0]
    let high = names[2]
    #expect(strings(database.run("zrange z [\(low) [\(high) bylex")) == names)
    #expect(strings(database.run("zrevrangebylex z (\(high) (\(low)")) == [names[1]])
    #expect(database.run("zlexcount z - (\(low)") == .count(count - 3))
    #expect(database.run("zrangestore copy z (\(low) + bylex") == .integer(2))
    #expect(database.run("zremrangebylex z [1001 [\(names[1])") == .count(count - 2))
    #expect(strings(database.run("zrangebylex z - +")) == ["1000", high])
  }

  @Test func aScanReturnsEachLastingMemberOnceWhileTheSetChanges() throws {
    add(0..<200)
    var cursor = "0"
    var seen = [Int]()
    var calls = 0
    repeat {
      let reply = strings(database.run("sscan s \(cursor) count 20"))
      cursor = reply[0]
      #expect(try #require(UInt64(cursor)) < 1 << 53)
      seen += reply.dropFirst().compactMap { Int($0) }
      calls += 1
      add(1000 * calls..<1000 * calls + 10)
      database.run("srem s \(1000 * calls - 1000 + 200) \(1000 * calls + 1)")
    } while cursor != "0"
    #expect(calls >= 10)
    #expect(seen.filter { $0 < 200 }.sorted() == Array(0..<200))
  }

  @Test func aScanDividesAFewLargeFields() {
    let value = Bytes(String(repeating: "v", count: 32_000))
    for field in 0..<128 { _ = database.run(["hset", "h", Bytes(String(field)), value]) }
    var cursor = "0"
    var pages = [Int]()
    repeat {
      let reply = strings(database.run("hscan h \(cursor)"))
      cursor = reply.first ?? "0"
      pages.append(reply.count / 2)
    } while cursor != "0"
    #expect(pages.reduce(0, +) == 128 && pages.allSatisfy { $0 * value.count < 2 << 20 })
  }

  @Test func anIntersectionReadsEachPageOnce() {
    add(0..<3000)
    let reads = database.rowReads
    #expect(database.run("sintercard 2 s s") == .integer(3000))
    #expect(database.rowReads - reads == database.rows.count)
  }

  @Test func randomPicksAreUniform() {
    add(0..<4)
    let repeated = strings(database.run("srandmember s -400"))
    let distinct = (0..<200).flatMap { _ in Set(strings(database.run("srandmember s 2"))) }
    #expect(distinct.count == 400)
    for picks in [repeated, distinct] {
      for member in ["0", "1", "2", "3"] {
        #expect((70...130).contains(picks.count { $0 == member }))
      }
    }
  }

  @Test func oversizedRequestsFailWithoutAChange() {
    add(0..<2)
    #expect(database.run("srandmember s -\(Int64.max)") == CommandError.tooMuchWork.reply)
    #expect(database.run("setbit b \(8 * Limits.valueBytes) 1") == CommandError.valueSize.reply)
    #expect(database.run("exists b") == .integer(0))
  }

  @Test(arguments: [
    "sadd s 0", "srem s 9", "spop s 0", "smove s s 0", "zadd z 1 a", "zadd z gt 0 a",
    "zincrby z 0 a", "zadd absent xx 1 a", "zremrangebyscore z 5 6", "sinterstore absent s other",
    "setbit b 0 1", "bitfield b get u8 100",
  ])
  func aCommandWithoutEffectWritesNothing(command: String) {
    add(0..<2)
    database.run("zadd z 1 a")
    database.run("setbit b 0 1")
    if case .error(let message) = database.run(command) { Issue.record("\(message)") }
    #expect(database.lastEntry.writes.all.isEmpty)
  }

  @Test func aBlockingPopCanBeUndone() throws {
    database.run("zadd z 0.1 a 2 b inf c")
    let before = database.run("zrange z 0 -1 withscores")
    let pop: [Bytes] = ["bzmpop", "1.5", "2", "absent", "z", "min", "count", "2"]
    let wait = try #require(try CommandTable.resolve(pop).wait(in: pop))
    #expect(wait.keys == ["absent", "z"] && wait.milliseconds == 1500)
    let undo = database.job { dataset in
      _ = dataset.run(pop)
      _ = dataset.run(["bzpopmax", "z", "0"])
      return dataset.undo
    }
    #expect(database.run("exists z") == .integer(0))
    for command in undo { _ = database.run(command) }
    #expect(database.run("zrange z 0 -1 withscores") == before)
  }
}
