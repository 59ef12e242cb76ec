/// One key's operations as input for `RegisterZones`. Values are numbered from 0. Times are
/// incremented by one, which reserves 0 for "before all operations".
struct ZoneHistory {
  enum Kind: UInt8 { case read, write, cas, mismatch, nothing }

  struct Operation {
    var kind: Kind
    var isUnknown: Bool
    /// The value read or written. For a failed cas, the expected value that it did not find.
    var value: Int32
    /// For a cas, the value that it replaces.
    var expected: Int32
    var start: UInt64
    /// `UInt64.max` if the operation never ended.
    var end: UInt64
  }

  static let never = UInt64.max

  private(set) var operations: [Operation] = []
  private(set) var valueCount = 0
  private(set) var initialValue: Int32 = 0
  private(set) var mismatchCount = 0

  init(_ steps: [LinearizabilityStep], initial: Int64) throws(ZoneEnd) {
    guard steps.count < Int(Int32.max) / 4 else {
      throw .notApplicable("the history has too many operations for the zone algorithm")
    }
    let numbers = ZoneNumbers(steps, initial: initial)
    valueCount = numbers.count
    initialValue = numbers[initial]
    operations.reserveCapacity(steps.count)
    for step in steps {
      let end = step.end ?? Self.never
      guard step.start < Self.never - 1 else {
        throw .notApplicable("an operation's start time is too large for the zone algorithm")
      }
      guard step.start <= end else { throw .notApplicable("an operation ends before it starts") }
      var operation = Operation(
        kind: .nothing, isUnknown: step.end == nil, value: 0, expected: 0, start: step.start + 1,
        end: end == Self.never ? end : end + 1)
      switch step.action {
      case .read(let value):
        operation.kind = step.end == nil ? .nothing : .read
        operation.value = numbers[value]
      case .write(let value):
        operation.kind = .write
        operation.value = numbers[value]
      case .compareAndSet(let expected, let new):
        // A cas whose new value equals its expected value is equivalent to a read.
        operation.kind = expected != new ? .cas : step.end == nil ? .nothing : .read
        operation.value = numbers[new]
        operation.expected = numbers[expected]
      case .differs(let expected):
        operation.kind = step.end == nil ? .nothing : .mismatch
        operation.value = numbers[expected]
        if step.end != nil { mismatchCount += 1 }
      case .add, .addReturning:
        throw .notApplicable("the zone algorithm supports only registers, not counters")
      }
      operations.append(operation)
    }
  }

  /// The operation indexes, sorted by start time.
  var byStart: [Int32] {
    var isSorted = true
    for position in operations.indices.dropFirst()
    where operations[position].start < operations[position - 1].start {
      isSorted = false
      break
    }
    let positions = (0..<Int32(operations.count)).map { $0 }
    return isSorted ? positions : ZoneSort.sorted(positions) { operations[Int($0)].start }
  }
}

/// Thrown to end `RegisterZones` early, on a violation or on a history that it cannot decide.
enum ZoneEnd: Error {
  case violated(ZoneContradiction)
  case notApplicable(String)
}

/// The reason why a register history is not linearizable. All numbers are indexes of operations in
/// the input.
struct ZoneContradiction {
  enum Kind {
    /// A read or a cas observed a value that was never written.
    case neverWritten(Int)
    /// Two compare-and-sets both replaced the same value.
    case replacedTwice(Int, Int)
    /// A cycle of compare-and-sets, each of which expects the value written by the previous one.
    case cycle([Int])
    /// `late` must be linearized after `early`, but ended before `early` started. Either `late`
    /// read the value that `early` writes, or its value comes later in the same cas chain.
    case order(early: Int, late: Int)
    /// Two blocks (cas chains), A and B, must each precede the other. The four values are
    /// operations.
    /// - A precedes B, because `ended` (in A) ended before `beforeStartOf` (in B) started.
    /// - B precedes A, because `and` (in B) ended before `beforeStartOfOwn` (in A) started.
    ///
    /// `ended` is `nil` for the initial value, which precedes all operations.
    case blocks(ended: Int?, beforeStartOf: Int, and: Int, beforeStartOfOwn: Int)
    /// A cas failed although the register held its expected value throughout. The operation `after`
    /// shows that the value had been written, and `before` that it had not been replaced yet.
    /// `after` is `nil` if the expected value is the initial value.
    case mismatch(Int, after: Int?, before: Int)
    /// A failed cas can be linearized neither before its expected value was written nor after that
    /// value was replaced, because either choice contradicts operations on other values.
    case squeezed(Int)
    /// A cas failed after its expected value was written, but no write could have replaced that
    /// value in time.
    case unfollowed(Int, after: Int?)
  }

  var kind: Kind
  var positions: [Int]
}

/// Maps values to dense numbers from 0. If the values span a small range, subtracts the minimum.
/// Otherwise uses each value's index in sorted order.
private struct ZoneNumbers {
  private var lowest: Int64 = 0
  private var ranks: [Int64] = []
  private(set) var count = 0

  init(_ steps: [LinearizabilityStep], initial: Int64) {
    lowest = initial
    var highest = initial
    for step in steps {
      Self.forEachValue(step.action) {
        lowest = min(lowest, $0)
        highest = max(highest, $0)
      }
    }
    let (span, isTooLong) = highest.subtractingReportingOverflow(lowest)
    if !isTooLong && span < steps.count * 4 + 64 {
      count = Int(span) + 1
      return
    }
    var all = [initial]
    for step in steps { Self.forEachValue(step.action) { all.append($0) } }
    all.sort()
    ranks.reserveCapacity(all.count)
    for value in all where ranks.last != value { ranks.append(value) }
    count = ranks.count
  }

  @inline(__always)
  private static func forEachValue(
    _ action: LinearizabilityStep.Action, _ body: (Int64) -> Void
  ) {
    switch action {
    case .read(let value), .write(let value), .differs(let value): body(value)
    case .compareAndSet(let expected, let new):
      body(expected)
      body(new)
    case .add, .addReturning: break
    }
  }

  subscript(value: Int64) -> Int32 {
    if ranks.isEmpty { return Int32(truncatingIfNeeded: value - lowest) }
    return Int32(ranks.countSorted { $0 < value })
  }
}
