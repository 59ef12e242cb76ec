package import KVBase

/// A command on all keys of a database.
package enum DatabaseCommand: Sendable {
  /// `count` is positive. `type` is a reply of the command `TYPE`.
  case scan(cursor: UInt64, pattern: GlobPattern?, count: Int, type: String?)
  case keys(GlobPattern)
  case size
  case randomKey
  case flush
  case flushAll

  /// `name` is that of the result of `CommandTable.resolve`.
  package init(_ name: String, arguments: [Bytes]) throws(CommandError) {
    switch name {
    case "scan": self = try Self.parseScan(arguments)
    case "keys": self = .keys(GlobPattern(arguments[1]))
    case "dbsize": self = .size
    case "randomkey": self = .randomKey
    case "flushdb", "flushall":
      let modes = arguments.dropFirst()
      guard modes.count <= 1, modes.allSatisfy({ ["sync", "async"].contains($0.keyword) }) else {
        throw .syntax
      }
      self = name == "flushdb" ? .flush : .flushAll
    default: preconditionFailure("\(name) is not a command on a database")
    }
  }

  private static func parseScan(_ arguments: [Bytes]) throws(CommandError) -> Self {
    guard let text = arguments[1].text, let cursor = UInt64(text.drop { $0 == " " }) else {
      throw .invalidCursor
    }
    var pattern = Bytes?.none
    var count = 10
    var type = String?.none
    var rest = arguments.dropFirst(2)
    while let option = rest.popFirst() {
      switch (option.keyword, rest.popFirst()) {
      case ("match", let value?): pattern = value
      case ("count", let value?):
        count = Int(try value.integer())
        guard count > 0 else { throw .syntax }
      case ("type", let value?):
        type = value.keyword
        guard ["string", "list", "set", "zset", "hash", "stream"].contains(value.keyword) else {
          throw CommandError("ERR unknown type name '\(value.excerpt())'")
        }
      case ("novalues", _): throw CommandError("ERR NOVALUES option can only be used in HSCAN")
      case ("noscores", _): throw CommandError("ERR NOSCORES option can only be used in ZSCAN")
      default: throw .syntax
      }
    }
    return .scan(
      cursor: cursor, pattern: pattern.map(GlobPattern.init), count: count, type: type)
  }
}
