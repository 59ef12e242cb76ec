internal import KVBase

extension Bytes {
  /// Parses an integer. The message is the same for invalid text and for a smaller number.
  func integer(atLeast minimum: Int, or message: String) throws(CommandError) -> Int {
    guard let number = try? integer(), number >= minimum else {
      throw CommandError("ERR \(message)")
    }
    return Int(number)
  }
}

extension [Bytes] {
  /// The optional count after the key of `SPOP` or `ZPOPMIN`.
  func popCount() throws(CommandError) -> Int? {
    guard count <= 3 else { throw .syntax }
    guard count == 3 else { return nil }
    return try self[2].integer(atLeast: 0, or: "value is out of range, must be positive")
  }
}

/// The arguments of `ZMPOP` or `LMPOP`, starting at the number of keys.
struct MultiPop {
  let keys: ArraySlice<Bytes>
  let highest: Bool
  private(set) var count = 1

  init(_ arguments: ArraySlice<Bytes>, ends: (low: String, high: String) = ("min", "max"))
    throws(CommandError)
  {
    var rest = arguments
    let number = try rest.removeFirst().integer(atLeast: 1, or: "numkeys should be greater than 0")
    guard number < rest.count else { throw .syntax }
    keys = rest.prefix(number)
    rest.removeFirst(number)
    let end = rest.removeFirst().keyword
    guard end == ends.low || end == ends.high else { throw .syntax }
    highest = end == ends.high
    if rest.count >= 2, rest.first?.keyword == "count" {
      rest.removeFirst()
      count = try rest.removeFirst().integer(atLeast: 1, or: "count should be greater than 0")
    }
    guard rest.isEmpty else { throw .syntax }
  }
}
