internal import KVBase

/// A range of a sorted set, given by ranks, scores or members.
enum SortedRange {
  enum Unit { case rank, score, lex }

  /// A position between members.
  enum Boundary {
    case start, end
    /// The position before this member, or before its place if it is absent.
    case before(Bytes)
  }

  case ranks(start: Int64, end: Int64)
  /// The lower score is included, and the upper one is not. `nil` is above infinity.
  case scores(Score?, Score?)
  case members(Boundary, Boundary)

  init(_ unit: Unit, min: Bytes, max: Bytes) throws(CommandError) {
    switch unit {
    case .rank: self = .ranks(start: try min.integer(), end: try max.integer())
    case .score:
      self = .scores(try Self.score(min, isUpper: false), try Self.score(max, isUpper: true))
    case .lex:
      self = .members(try Self.member(min, isUpper: false), try Self.member(max, isUpper: true))
    }
  }

  /// The unit in the name of a command such as `ZRANGEBYLEX`.
  static func unit(in name: String) -> Unit? {
    if name.hasSuffix("score") || name == "zcount" { return .score }
    return name.hasSuffix("lex") || name == "zlexcount" ? .lex : nil
  }

  /// The ascending ranks. If `isReversed` is set, given ranks count from the highest score.
  func ranks(in table: MemberTable, isReversed: Bool = false) throws(CommandError) -> Range<Int> {
    let count = table.count
    let (lower, upper): (Int, Int)
    switch self {
    case .ranks(let start, let end):
      let ranks = rankRange(start: start, end: end, count: count)
      return isReversed ? count - ranks.upperBound..<count - ranks.lowerBound : ranks
    case .scores(let min, let max):
      func rank(_ score: Score?) throws(CommandError) -> Int {
        guard let score else { return count }
        return try table.rank(score: score.stored, member: Bytes())
      }
      lower = try rank(min)
      upper = try rank(max)
    case .members(let min, let max):
      func rank(_ boundary: Boundary) throws(CommandError) -> Int {
        switch boundary {
        case .start: 0
        case .end: count
        case .before(let member): try table.rank(ignoringScores: member)
        }
      }
      lower = try rank(min)
      upper = try rank(max)
    }
    return lower..<Swift.max(lower, upper)
  }

  private static func score(_ text: Bytes, isUpper: Bool) throws(CommandError) -> Score? {
    let isExclusive = text.hasPrefix("(")
    // Valkey ends the number at a zero byte, and reads an empty one as zero.
    let number = Bytes(Array(text.array.dropFirst(isExclusive ? 1 : 0).prefix { $0 != 0 }))
    guard let score = number.isEmpty ? Score(0) : Score(number, saturates: true) else {
      throw CommandError("ERR min or max is not a float")
    }
    guard isExclusive != isUpper else { return score }
    return score.value == .infinity ? nil : Score(score.value.nextUp)
  }

  private static func member(_ text: Bytes, isUpper: Bool) throws(CommandError) -> Boundary {
    if text == "-" { return .start }
    if text == "+" { return .end }
    let isExclusive = text.hasPrefix("(")
    guard isExclusive || text.hasPrefix("[") else {
      throw CommandError("ERR min or max not valid string range item")
    }
    // Appending a zero byte gives the next string in bytewise order.
    return .before(Bytes(text[1..<text.count].array + (isExclusive == isUpper ? [] : [0])))
  }
}
