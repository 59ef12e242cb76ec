import KVBase
import Testing

@testable import KVGossip

/// SWIM §4.2: which of two claims takes precedence.
@Suite struct MemberTableTests {
  private static let given = (1...3).map {
    GossipMember(node: NodeID($0), directoryID: UInt64($0), address: "n\($0):1")
  }

  private static func randomUpdate(_ random: inout SeededRandom) -> MemberUpdate {
    let node = UInt32(random.below(3) + 1)
    let number = random.below(4) + 1
    let by = NodeID(UInt32(random.below(3) + 7))
    let claims: [MemberUpdate.Claim] = [
      .up(address: "at \(number)", software: ""), .suspect(by: [by]), .down(by: NodeID(7)),
    ]
    return MemberUpdate(
      node: NodeID(node), directoryID: UInt64(node), incarnation: number,
      claim: claims[Int(random.below(3))])
  }

  /// All members converge on the same view, in whatever order the updates arrive.
  @Test(arguments: 1...200) func theOrderOfUpdatesDoesNotMatter(seed: Int) {
    var random = SeededRandom(seed: UInt64(seed))
    let updates = (0..<20).map { _ in Self.randomUpdate(&random) }
    func view(_ updates: [MemberUpdate]) -> [String] {
      var table = MemberTable(GossipSettings())
      table.set(Self.given, now: .zero)
      for update in updates { _ = table.apply(update, now: .zero) }
      return table.members.map { "\($0.incarnation) \($0.liveness)" }
    }
    let expected = (1...3).map { node -> String in
      let best = updates.filter { $0.node == NodeID(UInt32(node)) }
        .max { ($0.incarnation, $0.claim.rank) < ($1.incarnation, $1.claim.rank) }
      guard let best else { return "0 unknown" }
      return "\(best.incarnation) \(["up", "suspect", "down"][Int(best.claim.rank) - 1])"
    }
    #expect(view(updates) == expected)
    #expect(view(updates.shuffled(using: &random)) == expected)
  }

  @Test func anotherDataDirectoryIsAnotherMember() {
    var table = MemberTable(GossipSettings())
    table.set(Self.given, now: .zero)
    let other = MemberUpdate(
      node: NodeID(1), directoryID: 99, incarnation: 5, claim: .down(by: NodeID(2)))
    #expect(table.apply(other, now: .zero) == .known)
    #expect(table.members[0].liveness == .unknown)
  }

  /// Lifeguard §IV.B.
  @Test func moreAccusersShortenASuspicion() {
    var suspicion = Suspicion(by: [NodeID(1)], members: 100, GossipSettings(), now: .zero)
    var deadlines = [suspicion.deadline]
    for source in 2...4 {
      let isNews = suspicion.confirm(by: [NodeID(UInt32(source))])
      #expect(isNews)
      deadlines.append(suspicion.deadline)
    }
    #expect(deadlines == deadlines.sorted(by: >))
    #expect(Set(deadlines).count == 4)
    // A fifth accuser changes nothing.
    let isNews = suspicion.confirm(by: [NodeID(2), NodeID(9)])
    #expect(!isNews)
  }
}
