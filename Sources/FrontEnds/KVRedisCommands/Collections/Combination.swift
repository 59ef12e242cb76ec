internal import KVBase
internal import KVCommand

/// The union, intersection or difference of sets and sorted sets. A set's members have the score 1.
struct Combination {
  typealias Scored = (member: Bytes, score: Double)
  enum Operation: String, CaseIterable { case union, inter, diff }
  enum Aggregate: String { case sum, min, max }

  struct Operand {
    let table: MemberTable
    var weight = 1.0

    fileprivate func score(_ value: Bytes) -> Double {
      weight * (table.kind == .zset ? Score(encoded: value).value : 1)
    }
  }

  let operation: Operation
  var operands: [Operand] = []
  var aggregate = Aggregate.sum
  private let dataset: Dataset

  /// Opens the keys. The command's name gives the operation and the types that it accepts.
  init(_ name: String, of keys: ArraySlice<Bytes>, in dataset: Dataset) throws(CommandError) {
    operation = Operation.allCases.first { name.dropFirst().hasPrefix($0.rawValue) } ?? .union
    self.dataset = dataset
    for key in keys {
      let record = try dataset.record(key)
      try dataset.chargeMemory(512 + (record?.value.count ?? 0))
      let isSorted = name.hasPrefix("z") && record?.head?.kind == .zset
      operands.append(Operand(table: try .openOrEmpty(key, isSorted ? .zset : .set, in: dataset)))
    }
  }

  /// Parses the argument of `LIMIT`.
  static func limit(_ text: Bytes) throws(CommandError) -> Int {
    try text.integer(atLeast: 0, or: "LIMIT can't be negative")
  }

  /// The members in no particular order. An intersection stops at `limit` members, unless it is 0.
  func result(limit: Int = 0) throws(CommandError) -> [Scored] {
    // The rounding of a sum depends on the order, and Valkey also starts with the smallest operand.
    let sorted = operation == .diff ? operands : operands.sorted { $0.table.count < $1.table.count }
    guard operation != .union else { return try union(sorted) }
    var result: [Scored] = []
    var cursors: [Tree.Cursor] = sorted.map { _ in Tree.Cursor() }
    try sorted[0].table.visit { entry throws(CommandError) in
      var score = Self.zeroIfNaN(sorted[0].score(entry.value))
      for at in sorted.indices.dropFirst() {
        try dataset.charge(256 + entry.member.count)
        let value = try sorted[at].table.value(of: entry.member, near: &cursors[at])
        guard (value != nil) == (operation == .inter) else { return true }
        if let value { score = merge(score, sorted[at].score(value)) }
      }
      try dataset.chargeMemory(MemberTable.entryOverhead + entry.member.count)
      result.append((entry.member, score))
      return result.count != limit
    }
    return result
  }

  private func union(_ operands: [Operand]) throws(CommandError) -> [Scored] {
    var result: [Scored] = []
    var indexes: [Bytes: Int] = [:]
    for operand in operands {
      try operand.table.visit { entry throws(CommandError) in
        try dataset.charge(256 + entry.member.count)
        let score = Self.zeroIfNaN(operand.score(entry.value))
        if let index = indexes[entry.member] {
          result[index].score = merge(result[index].score, score)
        } else {
          try dataset.chargeMemory(MemberTable.entryOverhead + entry.member.count)
          indexes[entry.member] = result.count
          result.append((entry.member, score))
        }
        return true
      }
    }
    return result
  }

  private func merge(_ total: Double, _ score: Double) -> Double {
    switch aggregate {
    case .sum: Self.zeroIfNaN(total + score)
    case .min: score < total ? score : total
    case .max: score > total ? score : total
    }
  }

  private static func zeroIfNaN(_ score: Double) -> Double { score.isNaN ? 0 : score }
}
