/// A type that `JSONCursor.tree()` builds, from the leaves to the root.
@usableFromInline
package protocol JSONTree {
  associatedtype Member

  /// `offset` and `line` are the position at which the value starts.
  init(_ node: JSONNode<Self>, at offset: Int, line: Int) throws(JSONError)
  static func member(_ name: String, line: Int, _ value: Self) -> Member
}

/// A JSON value whose elements or members are already built.
@usableFromInline
package enum JSONNode<Tree: JSONTree> {
  case null
  case bool(Bool)
  case integer(Int64)
  /// A number that is not a 64-bit integer, as it is written.
  case otherNumber(String)
  case text(String)
  case array([Tree])
  case object([Tree.Member])
}

extension JSONCursor {
  /// Reads one value of any type. This is the project's only builder of JSON trees.
  @inlinable
  package mutating func tree<Tree: JSONTree>() throws(JSONError) -> Tree {
    let first = peek()
    let offset = at
    let firstLine = line
    let node: JSONNode<Tree>
    switch first {
    case UInt8.quote: node = .text(try string("a string"))
    case UInt8(ascii: "{"):
      var members: [Tree.Member] = []
      try object { (cursor) throws(JSONError) in
        // Most objects are records of a few fields, which then need one allocation.
        if members.isEmpty { members.reserveCapacity(4) }
        _ = cursor.peek()
        let line = cursor.line
        let name = try cursor.name()
        members.append(Tree.member(name, line: line, try cursor.tree()))
      }
      node = .object(members)
    case UInt8(ascii: "["):
      var elements: [Tree] = []
      try array { (cursor) throws(JSONError) in elements.append(try cursor.tree()) }
      node = .array(elements)
    case _ where isAtNumber():
      let (range, isWhole) = try number()
      if isWhole, let whole = integer(in: range) {
        node = .integer(whole)
      } else {
        node = .otherNumber(try text(bytes[range], from: offset))
      }
    default:
      try skipValue()
      node = first == UInt8(ascii: "n") ? .null : .bool(first == UInt8(ascii: "t"))
    }
    return try Tree(node, at: offset, line: firstLine)
  }

  /// Converts a valid whole number. Returns `nil` if it does not fit.
  @usableFromInline
  func integer(in range: Range<Int>) -> Int64? {
    // Up to 18 digits cannot overflow, and need no string.
    guard range.count <= 18 else { return Int64(String(decoding: bytes[range], as: UTF8.self)) }
    let isNegative = bytes[range.lowerBound] == UInt8(ascii: "-")
    var number: Int64 = 0
    for at in range.dropFirst(isNegative ? 1 : 0) { number = number * 10 + Int64(bytes[at] - 0x30) }
    return isNegative ? -number : number
  }
}
