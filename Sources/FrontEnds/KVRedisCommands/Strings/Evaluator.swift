internal import KVBase
internal import KVCommand
internal import KVRESP

/// The keys on which the `Evaluator` runs.
protocol EvaluatedKeys {
  var wallMilliseconds: UInt64 { get }
  func entry(_ key: Bytes) throws(CommandError) -> KeyView.Entry?
  /// Stores the entry's value and kind. `isAddition` means that a counter command is writing.
  mutating func put(_ key: Bytes, _ entry: KeyView.Entry, expiry: Expiry, isAddition: Bool)
    throws(CommandError)
  /// Returns whether the key existed.
  mutating func delete(_ key: Bytes) throws(CommandError) -> Bool
  /// Returns an entry with the same contents that shares no pages with this one.
  func duplicate(_ entry: KeyView.Entry) throws(CommandError) -> KeyView.Entry
}

extension EvaluatedKeys {
  fileprivate func string(_ key: Bytes) throws(CommandError) -> Bytes? {
    let entry = try entry(key)
    guard entry?.kind == nil else { throw .wrongType }
    return entry?.value
  }

  fileprivate mutating func put(
    _ key: Bytes, _ value: Bytes, expiry: Expiry, isAddition: Bool = false
  ) throws(CommandError) {
    try put(key, KeyView.Entry(value: value), expiry: expiry, isAddition: isAddition)
  }
}

/// The semantics of the data commands.
///
/// A write changes the key's version and thus aborts transactions that `WATCH` the key. A command
/// therefore writes exactly when Valkey counts the key as modified.
enum Evaluator<Keys: EvaluatedKeys> {
  static func run(_ command: DataCommand, on view: inout Keys) throws(CommandError) -> RESPValue {
    switch command {
    case .get(let key): return .bulk(ifAny: try view.string(key))
    case .getMany(let keys):
      return .array(
        try keys.map { [view] (key) throws(CommandError) in
          .bulk(ifAny: try view.entry(key).flatMap { $0.kind == nil ? $0.value : nil })
        })
    case .getRange(let key, let start, let end):
      return .bulk(substring(try view.string(key) ?? Bytes(), start: Int(start), end: Int(end)))
    case .length(let key): return .count(try view.string(key)?.count ?? 0)
    case .type(let key):
      return .simple(try view.entry(key).map { $0.kind?.rawValue ?? "string" } ?? "none")
    case .exists(let keys):
      return .count(
        try keys.count { [view] (key) throws(CommandError) in try view.entry(key) != nil })
    case .timeToLive(let key, let inMilliseconds, let isAbsolute):
      guard let entry = try view.entry(key) else { return .integer(-2) }
      guard let remaining = entry.remainingMilliseconds else { return .integer(-1) }
      let end: UInt64 = entry.expiryMilliseconds ?? view.wallMilliseconds + remaining
      let time = Int64(clamping: isAbsolute ? end : remaining)
      return .integer(inMilliseconds ? time : (time + 500) / 1000)
    case .set(let key, let value, let condition, let expiry, let reply):
      return try set([KeyValuePair(key: key, value: value)], condition, expiry, reply, on: &view)
    case .setMany(let pairs, let condition, let expiry, let reply):
      return try set(pairs, condition, expiry, reply, on: &view)
    case .setRange(let key, let offset, let value):
      guard !value.isEmpty else { return try run(.length(key), on: &view) }
      return try overwrite(key, at: offset, with: value, on: &view)
    case .append(let key, let value): return try overwrite(key, at: nil, with: value, on: &view)
    case .increment(let key, let amount):
      let (sum, overflow) = try (view.string(key)?.integer() ?? 0).addingReportingOverflow(amount)
      guard !overflow else { throw .overflow }
      try view.put(key, DecimalText.bytes(sum), expiry: .keep, isAddition: true)
      return .integer(sum)
    case .incrementFloat(let key, let amount):
      let sum = try ExtendedFloat.sum(try view.string(key) ?? "0", amount)
      try view.put(key, sum, expiry: .keep)
      return .bulk(sum)
    case .getAndExpire(let key, let expiry):
      let old = try view.string(key)
      _ = try setExpiry(expiry, of: key, on: &view)
      return .bulk(ifAny: old)
    case .delete(let keys):
      return .count(try keys.count { (key) throws(CommandError) in try view.delete(key) })
    case .deleteIfEqual(let key, let value):
      return .flag(try view.string(key) == value ? try view.delete(key) : false)
    case .expire(let key, let expiry, let conditions):
      let isAllowed = allows(
        conditions, expiry, of: try view.entry(key), now: view.wallMilliseconds)
      return .flag(isAllowed ? try setExpiry(expiry, of: key, on: &view) : false)
    case .persist(let key): return .flag(try setExpiry(.permanent, of: key, on: &view))
    case .rename(let source, let target, let replaces):
      guard let entry = try view.entry(source) else { throw CommandError("ERR no such key") }
      let isFree = replaces ? true : try view.entry(target) == nil
      let isMoved = isFree && source != target
      if isMoved {
        try view.put(target, entry, expiry: expiry(of: entry), isAddition: false)
        _ = try view.delete(source)
      }
      return replaces ? .ok : .flag(isMoved)
    case .copy(let source, let target, let replaces):
      guard let entry = try view.entry(source) else { return .flag(false) }
      guard replaces ? true : try view.entry(target) == nil else { return .flag(false) }
      try view.put(target, view.duplicate(entry), expiry: expiry(of: entry), isAddition: false)
      return .flag(true)
    }
  }

  /// Both ends are inclusive. A negative position counts from the end, and stops at the first byte.
  private static func substring(_ value: Bytes, start: Int, end: Int) -> Bytes {
    if start < 0 && end < start { return Bytes() }
    let first = start < 0 ? max(0, value.count + start) : start
    let last = min(value.count - 1, end < 0 ? max(0, value.count + end) : end)
    return first <= last ? value[first..<last + 1] : Bytes()
  }

  private static func set(
    _ pairs: [KeyValuePair], _ condition: DataCommand.Condition, _ expiry: Expiry,
    _ reply: DataCommand.SetReply, on view: inout Keys
  ) throws(CommandError) -> RESPValue {
    let old = reply == .oldValue ? try view.string(pairs[0].key) : nil
    var holds = true
    for pair in pairs where holds {
      switch condition {
      case .always: break
      case .ifAbsent: holds = try view.entry(pair.key) == nil
      case .ifPresent: holds = try view.entry(pair.key) != nil
      case .ifEqual(let expected): holds = try view.string(pair.key) == expected
      }
    }
    for pair in pairs where holds { try view.put(pair.key, pair.value, expiry: expiry) }
    switch reply {
    case .status: return holds ? .ok : .null
    case .flag: return .flag(holds)
    case .oldValue: return .bulk(ifAny: old)
    }
  }

  /// Pads the value with zero bytes if it ends before `offset`, and returns the new length. Without
  /// an offset, it appends.
  private static func overwrite(
    _ key: Bytes, at offset: Int?, with part: Bytes, on view: inout Keys
  ) throws(CommandError) -> RESPValue {
    var bytes = try view.string(key)?.array ?? []
    let offset = offset ?? bytes.count
    guard offset <= Limits.valueBytes - part.count else { throw .valueSize }
    bytes += [UInt8](repeating: 0, count: max(0, offset - bytes.count))
    bytes.replaceSubrange(offset..<min(bytes.count, offset + part.count), with: part.array)
    try view.put(key, Bytes(bytes), expiry: .keep)
    return .count(bytes.count)
  }

  /// Returns false if the key is absent, or if it is to become permanent and already is.
  private static func setExpiry(
    _ expiry: Expiry, of key: Bytes, on view: inout Keys
  ) throws(CommandError) -> Bool {
    guard let entry = try view.entry(key),
      expiry != .permanent || entry.remainingMilliseconds != nil
    else { return false }
    try view.put(key, entry, expiry: expiry, isAddition: false)
    return true
  }

  /// A permanent key counts as expiring later than any time.
  private static func allows(
    _ conditions: ExpiryConditions, _ expiry: Expiry, of entry: KeyView.Entry?, now: UInt64
  ) -> Bool {
    guard let remaining: UInt64 = entry?.remainingMilliseconds else {
      return conditions.isDisjoint(with: [.ifExpiring, .ifLater])
    }
    let current: UInt64 = entry?.expiryMilliseconds ?? now + remaining
    let new: UInt64 =
      switch expiry {
      case .after(let milliseconds): now + milliseconds
      case .at(let time): time
      case .keep, .permanent, .elapsed: 0
      }
    return !conditions.contains(.ifPermanent) && (new > current || !conditions.contains(.ifLater))
      && (new < current || !conditions.contains(.ifEarlier))
  }

  private static func expiry(of entry: KeyView.Entry) -> Expiry {
    if let time: UInt64 = entry.expiryMilliseconds { return .at(wallMilliseconds: time) }
    let limits = TransactionLimits.timeToLive
    return entry.remainingMilliseconds.map {
      .after(milliseconds: min(max($0, limits.lowerBound), limits.upperBound))
    } ?? .permanent
  }
}

extension ExtendedFloat {
  /// The text of the sum, as `INCRBYFLOAT` computes it.
  static func sum(_ current: Bytes, _ amount: Bytes) throws(CommandError) -> Bytes {
    guard let current = ExtendedFloat(current), let addend = ExtendedFloat(amount) else {
      throw .notAFloat
    }
    guard let sum = current.adding(addend) else {
      throw CommandError("ERR increment would produce NaN or Infinity")
    }
    return Bytes(sum.decimal)
  }
}
