import KVClient
import TestSupport
import Testing

@testable import Loopback

/// Uses the public API as a program for release 1ddabd9 does. The declarations that remain from
/// e36daf3 must not make such a program ambiguous or change its meaning.
@Suite(.ownProcess, .timeLimit(.minutes(1))) struct SecondReleaseTests {
  @Test func resultsWithoutATypeContextIncludeTheReceipt() async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    let client = try Client(endpoints: [server.endpoint])
    let options = Options(keyspace: "default", timeout: .seconds(30))
    try await client.add("n")
    _ = try await client.add("n", 1, within: 0...9, options: options)
    let added = try await client.add("n")
    #expect(added.value == 3 && added.receipt.index == added.version)
    let task = Task { try await client.add("n") }
    #expect(try await task.value.value == 4)
    let erased: Any = try await client.add("n")
    #expect(erased is Client.Added)
    let deleted = try await client.delete("n", if: .present, options: options)
    #expect(deleted.existed == true && deleted.receipt.served == "commit")
    try await client.delete("n")
    let optional = try? await client.delete("n")
    #expect(optional?.existed == false)
    try await client.put("a", "1", if: .absent, options: options)
    for level in [nil, Consistency.quorum] {
      #expect(try await client.get("a", consistency: level, options: options)?.text == "1")
    }
    #expect(try await client.find("a", consistency: .quorum, options: options).siblings.count == 1)
    await client.close()
  }

  @Test func modesWithDifferentSettingsDiffer() {
    let modes: [KeyspaceMode] = [
      .cp, .ap(), .ap(conflict: .siblings), .ap(level: .one), .ap(durability: .periodic),
    ]
    for (i, left) in modes.enumerated() {
      for (j, right) in modes.enumerated() {
        #expect((left == right) == (i == j))
        #expect((left != right) == (i != j))
        #expect(([left] == [right]) == (i == j))
      }
    }
    #expect(Set(modes + modes).count == modes.count)
  }

  @Test func theAPCaseIsAPatternAndAFunction() {
    let make = KeyspaceMode.ap
    let mode = make(.siblings, .all, .synced)
    #expect(mode == .ap(conflict: .siblings, level: .all))
    var matches: [QuorumLevel?] = []
    if case .ap = mode { matches.append(nil) }
    if case .ap(.siblings, let level, _) = mode { matches.append(level) }
    #expect(matches == [nil, .all])
  }
}
