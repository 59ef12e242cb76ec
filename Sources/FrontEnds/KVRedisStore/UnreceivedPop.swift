internal import KVBase
internal import KVRESP
internal import KVRedisCommands

/// The reply to a blocking pop whose client has left before the reply arrived.
struct UnreceivedPop {
  private let command: StoreCommand
  /// The strings and scores of the reply, without its nesting.
  private var items: [Bytes] = []

  init(_ command: StoreCommand, reply: RESPValue) {
    self.command = command
    guard case .encoded(let bytes) = reply, !reply.isError else { return }
    var start = 0
    while let end = (start..<bytes.count).first(where: { bytes[$0] == 13 }), end > start {
      let kind = bytes[start]
      let line = bytes[start + 1..<end]
      start = min(end + 2, bytes.count)
      if kind == UInt8(ascii: ",") { items.append(line) }
      guard kind == UInt8(ascii: "$"), let count = Int(line.text ?? ""),
        count >= 0, start + count + 2 <= bytes.count
      else { continue }
      items.append(bytes[start..<start + count])
      start += count + 2
    }
  }

  /// The commands that put the elements back where they were.
  var undo: [StoreCommand] {
    guard !DepartureFault.unreceivedElementDropped.isPlanted else { return [] }
    return undoArguments.compactMap {
      try? StoreCommand(CommandTable.resolve($0), $0, database: 0)
    }
  }

  private var undoArguments: [[Bytes]] {
    guard let first = items.first else { return [] }
    let arguments = command.arguments
    let rest = Array(items.dropFirst())
    func push(_ end: Bytes) -> Bytes { end.keyword == "left" ? "LPUSH" : "RPUSH" }
    func move(from: Bytes, to: Bytes) -> [[Bytes]] {
      let count: Bytes = to.keyword == "left" ? "1" : "-1"
      return [["LREM", arguments[2], count, first], [push(from), arguments[1], first]]
    }
    switch command.spec.name {
    case "blpop": return [["LPUSH", first] + rest]
    case "brpop": return [["RPUSH", first] + rest]
    case "blmpop": return [[push(arguments[3 + command.keys.count]), first] + rest.reversed()]
    case "blmove": return move(from: arguments[3], to: arguments[4])
    case "brpoplpush": return move(from: "right", to: "left")
    // The reply has each member before its score, and `ZADD` takes the score first.
    case "bzpopmin", "bzpopmax", "bzmpop": return [["ZADD", first, "NX"] + rest.reversed()]
    default: return []
    }
  }
}
