import KVBase
import KVCommand
import KVWire
import Testing

/// Rewrites a reply as a later release might send it, by a description of its layout.
///
/// A number stands for that many bytes, `s` for a short text, `e` for an enum, `k` for the mode of
/// a keyspace, and `*` for the rest of a block. Parentheses enclose a block, brackets a list, angle
/// brackets a list with a u8 count, and braces an optional part.
private struct Rewriter {
  /// The bytes to append to every block and to the reply.
  var fields: [UInt8] = []
  /// The letters whose values become unknown.
  var letters: Set<Substring> = []

  func rewrite(_ reply: Reply, _ layout: String) throws -> Bytes {
    var reader = ByteReader(encoded(reply))
    let spaced = layout.map { $0.isNumber ? "\($0)" : " \($0) " }.joined()
    let bytes = try rewrite(&reader, spaced.split(separator: " ")[...])
    try reader.finish()
    return Bytes(bytes + fields)
  }

  private func rewrite(_ reader: inout ByteReader, _ layout: ArraySlice<Substring>) throws
    -> [UInt8]
  {
    var layout = layout
    var writer = ByteWriter()
    while let token = layout.popFirst() {
      switch token {
      case "s": writer.append(short: try reader.readShort(limit: .max, what: "text"))
      case "*": writer.append(raw: reader.readRest())
      case "e", "k":
        let value: UInt8 = try reader.read()
        writer.append(letters.contains(token) ? 200 : value)
      case "(":
        var block = ByteReader(try reader.readSized(limit: .max, what: "block"))
        writer.append(sized: Bytes(try rewrite(&block, enclosed(&layout)) + fields))
        try block.finish()
      case "[", "<", "{":
        let count = try reader.read(count: token == "[" ? 4 : 1).array
        let element = enclosed(&layout)
        writer.append(raw: count)
        for _ in 0..<count.reduce(0, { $0 << 8 | Int($1) }) {
          writer.append(raw: try rewrite(&reader, element))
        }
      default: writer.append(raw: try reader.read(count: Int(token) ?? -1))
      }
    }
    return writer.bytes
  }

  /// Removes the tokens through the matching closing one, and returns those before it.
  private func enclosed(_ layout: inout ArraySlice<Substring>) -> ArraySlice<Substring> {
    var depth = 1
    let inner = layout.prefix { token in
      if ["(", "[", "<", "{"].contains(token) { depth += 1 }
      if [")", "]", ">", "}"].contains(token) { depth -= 1 }
      return depth > 0
    }
    layout.removeFirst(inner.count + 1)
    return inner
  }
}

private func encoded(_ reply: Reply, _ layout: FieldLayout = .extensible) -> Bytes {
  var writer = ByteWriter()
  reply.encode(into: &writer, layout)
  return writer.take()
}

/// This build decodes the replies of a later release, without an adapter in that release.
@Suite struct LaterReleaseTests {
  private static let grants = "[(e {4} s)]"
  private static let layouts: [String: String] = [
    "full-map": "3 (2 16 [(12 s s 4 <8> e)] [(8 [8] [8] {(4 [8] [8] [8] e 8)})] 10 [(4 s k *)]"
      + " [8] 11 [8] 4 [8] {(24 e)} 8 {(8 (4 s k *) 5)} [(13)] 4 {s}) [4]",
    "full-status": "3 28 s 30 [(4 e 52 [8])] [(4 e 8 e 24)] s 24 [(28)] s [8] 36 {(12 e 10)}"
      + " {(e 56 [4])} [(*)]",
    "full-health": "3 13 s <(s s)>", "full-error": "e 1 e 16 s {(12 [(4 s)])} e e 2",
    "access": "3 8 e s (1 [(s [s] \(grants) [(41)] 4)] [(s \(grants))]) 1",
    "usage": "3 4 [(6 s 24)] 8 [2] [(20)]", "verify-done": "3 13 [(18)]", "verify-running": "3 9",
    "repair": "3 48 <4> <4> {s} [(s *)]", "upgrade": "3 7", "compaction": "3 25 s",
    "backup-replicas": "3 1 [8]", "backup-page": "3 *",
  ]

  private func sample(_ name: String) throws -> Reply {
    try #require((WireGoldenBytesTests.replies + FullReplies.all).first { $0.name == name }).reply
  }

  private func decoded(_ name: String, unknown letters: Set<Substring> = []) throws -> Reply {
    let rewriter = Rewriter(fields: [1, 2, 3, 255, 255], letters: letters)
    return try Reply(decoding: rewriter.rewrite(sample(name), #require(Self.layouts[name])))
  }

  @Test(arguments: layouts.keys.sorted()) func addedFieldsAreSkipped(name: String) throws {
    #expect(try encoded(decoded(name)) == encoded(sample(name)))
    // Protocol 11 stays strict.
    let longer = Bytes(try encoded(sample(name), .fixed).array + [0])
    #expect(throws: WireError.self) { try Reply(decoding: longer, .fixed) }
  }

  @Test func theMapKeepsAllFieldsAndMarksUnknownStates() throws {
    var expected = FullReplies.view
    guard case .map(expected) = try decoded("full-map") else { throw WireError.invalid("map") }
    expected.map.members[0].state = .unknown
    for at in 0..<2 { expected.map.replicaSets[at].move?.stage = .unknown }
    expected.map.restore?.stage = .unknown
    guard case .map(let view) = try decoded("full-map", unknown: ["e"]) else {
      throw WireError.invalid("map")
    }
    #expect(view == expected && "\(view.map.members[0].state)" == "unknown")
    // No command and no stored map can bring such a state into a node.
    #expect(throws: WireError.self) { try Reply(decoding: encoded(.map(view), .fixed), .fixed) }
  }

  @Test func aKeyspaceOfAnUnknownModeIsOmitted() throws {
    guard case .map(let view) = try decoded("full-map", unknown: ["k"]) else {
      throw WireError.invalid("map")
    }
    #expect(view.map.keyspaces.isEmpty && view.map.staged == nil && view.map.hasUnknownKeyspaces)
    #expect(view.map.holders == FullReplies.view.map.holders)
  }

  @Test func aLaterClusterVersionCountsAsTheNewest() throws {
    var bytes = encoded(.map(FullReplies.view)).array
    // The version follows the status, the flag, the kind and the length of the map.
    bytes[8] = 99
    guard case .map(let view) = try Reply(decoding: Bytes(bytes)) else {
      throw WireError.invalid("map")
    }
    #expect(view.map.version == .newest)
  }

  @Test func theReportsMarkUnknownValues() throws {
    guard case .admin(.status(let status)) = try decoded("full-status", unknown: ["e"]),
      case .admin(.access(let access)) = try decoded("access", unknown: ["e"])
    else { throw WireError.invalid("report") }
    var expected = FullReplies.status
    for at in 0..<2 {
      expected.groups[at].role = .unknown
      expected.peers[at].link = .unknown
      expected.peers[at].member.liveness = .unknown
    }
    expected.transaction?.step = .unknown
    expected.holder?.state = .unknown
    #expect(status == expected && access.mode == .unknown)
    let grants = access.table.users.flatMap(\.grants) + access.table.roles.flatMap(\.grants)
    #expect(Set(grants.map(\.permission)) == [.unknown])
  }

  @Test func anErrorWithUnknownCodesKeepsItsMessageAndRoute() throws {
    var expected = FullReplies.failure
    expected.code = .unknown
    expected.reason = .none
    expected.cause = nil
    expected.remedy = nil
    guard case .failed(let failure) = try decoded("full-error", unknown: ["e"]) else {
      throw WireError.invalid("error")
    }
    #expect(failure == expected)
  }

  @Test func aKeyspaceOfAnUnknownModeCanBeDroppedAndKeepsItsName() throws {
    func reply(kind: UInt8) throws -> Reply {
      let start = try encoded(sample("applied")).array.dropLast(9)
      return try Reply(decoding: Bytes(Array(start) + [kind, 0, 0, 0, 2, 0, 1, 97, 200, 7]))
    }
    guard case .applied(.done, _) = try reply(kind: 12),
      case .failed(let failure) = try reply(kind: 13)
    else { throw WireError.invalid("result") }
    #expect(failure.code == .alreadyExists)
  }

  @Test(arguments: [23, 25, 27, 28, 31, 200] as [UInt8])
  func onlyARefusalMayHaveAnUnknownReason(kind: UInt8) throws {
    let bytes = Bytes(try encoded(sample("applied")).array.dropLast(9) + [kind, 200])
    var failure: Failure?
    if case .failed(let found)? = try? Reply(decoding: bytes) { failure = found }
    #expect(failure?.code == (kind == 200 ? nil : .failedPrecondition))
  }
}
