internal import KVBase
internal import KVCommand
internal import KVRESP

/// The semantics of the data commands.
///
/// A write changes the key's version and thus aborts transactions that `WATCH` the key. A command
/// therefore writes exactly when Valkey counts the key as modified.
enum Evaluator {
  static func run(
    _ command: DataCommand, on view: inout KeyView
  ) throws(CommandError) -> RESPValue {
    switch command {
    case .get(let key): return value(view[key])
    case .getMany(let keys): return .array(keys.map { value(view[$0]) })
    case .getRange(let key, let start, let end):
      return .bulk(substring(view[key]?.value ?? Bytes(), start: Int(start), end: Int(end)))
    case .length(let key): return .integer(Int64(view[key]?.value.count ?? 0))
    case .type(let key): return .simple(view[key] == nil ? "none" : "string")
    case .exists(let keys): return .integer(Int64(keys.count { view[$0] != nil }))
    case .timeToLive(let key, let inMilliseconds, let isAbsolute):
      guard let entry = view[key] else { return .integer(-2) }
      guard let remaining = entry.remainingMilliseconds else { return .integer(-1) }
      let time = Int64(remaining + (isAbsolute ? view.wallMilliseconds : 0))
      return .integer(inMilliseconds ? time : (time + 500) / 1000)
    case .set(let key, let value, let condition, let expiry, let reply):
      return set([KeyValuePair(key: key, value: value)], condition, expiry, reply, on: &view)
    case .setMany(let pairs, let condition, let expiry, let reply):
      return set(pairs, condition, expiry, reply, on: &view)
    case .setRange(let key, let offset, let value):
      guard !value.isEmpty else { return try run(.length(key), on: &view) }
      return try overwrite(key, at: offset, with: value, on: &view)
    case .append(let key, let value):
      return try overwrite(key, at: view[key]?.value.count ?? 0, with: value, on: &view)
    case .increment(let key, let amount):
      let (sum, overflow) = try (view[key]?.value.integer() ?? 0).addingReportingOverflow(amount)
      guard !overflow else { throw .overflow }
      view.put(key, DecimalText.bytes(sum), expiry: .keep)
      return .integer(sum)
    case .incrementFloat(let key, let amount): return try addFloat(amount, to: key, on: &view)
    case .getAndExpire(let key, let expiry):
      let old = view[key]
      _ = setExpiry(expiry, of: key, on: &view)
      return value(old)
    case .delete(let keys):
      return .integer(Int64(keys.count { setExpiry(.elapsed, of: $0, on: &view) }))
    case .deleteIfEqual(let key, let value):
      return flag(view[key]?.value == value && setExpiry(.elapsed, of: key, on: &view))
    case .expire(let key, let expiry, let conditions):
      let current = view[key]?.remainingMilliseconds
      return flag(
        allows(conditions, expiry, current: current) && setExpiry(expiry, of: key, on: &view))
    case .persist(let key): return flag(setExpiry(.permanent, of: key, on: &view))
    case .rename(let source, let target, let replaces):
      guard view[source] != nil else { throw CommandError("ERR no such key") }
      let isMoved = source != target && copy(source, to: target, replaces: replaces, on: &view)
      if isMoved { view.delete(source) }
      return replaces ? .simple("OK") : flag(isMoved)
    case .copy(let source, let target, let replaces):
      return flag(copy(source, to: target, replaces: replaces, on: &view))
    }
  }

  private static func value(_ entry: KeyView.Entry?) -> RESPValue {
    entry.map { .bulk($0.value) } ?? .null
  }

  private static func flag(_ isSet: Bool) -> RESPValue { .integer(isSet ? 1 : 0) }

  /// Both ends are inclusive. A negative position counts from the end, and stops at the first byte.
  private static func substring(_ value: Bytes, start: Int, end: Int) -> Bytes {
    if start < 0 && end < start { return Bytes() }
    let first = start < 0 ? max(0, value.count + start) : start
    let last = min(value.count - 1, end < 0 ? max(0, value.count + end) : end)
    return first <= last ? value[first..<last + 1] : Bytes()
  }

  private static func set(
    _ pairs: [KeyValuePair], _ condition: DataCommand.Condition, _ expiry: Expiry,
    _ reply: DataCommand.SetReply, on view: inout KeyView
  ) -> RESPValue {
    let old = view[pairs[0].key]
    let holds = pairs.allSatisfy { pair in
      switch condition {
      case .always: true
      case .ifAbsent: view[pair.key] == nil
      case .ifPresent: view[pair.key] != nil
      case .ifEqual(let expected): view[pair.key]?.value == expected
      }
    }
    for pair in pairs where holds { view.put(pair.key, pair.value, expiry: expiry) }
    switch reply {
    case .status: return holds ? .simple("OK") : .null
    case .flag: return flag(holds)
    case .oldValue: return value(old)
    }
  }

  /// Pads the value with zero bytes if it ends before `offset`, and returns the new length.
  private static func overwrite(
    _ key: Bytes, at offset: Int, with part: Bytes, on view: inout KeyView
  ) throws(CommandError) -> RESPValue {
    guard offset <= Limits.valueBytes - part.count else { throw .valueSize }
    var bytes = view[key]?.value.array ?? []
    bytes += [UInt8](repeating: 0, count: max(0, offset - bytes.count))
    bytes.replaceSubrange(offset..<min(bytes.count, offset + part.count), with: part.array)
    view.put(key, Bytes(bytes), expiry: .keep)
    return .integer(Int64(bytes.count))
  }

  private static func addFloat(
    _ amount: Bytes, to key: Bytes, on view: inout KeyView
  ) throws(CommandError) -> RESPValue {
    guard let current = ExtendedFloat(view[key]?.value ?? "0"), let addend = ExtendedFloat(amount)
    else { throw .notAFloat }
    guard let sum = current.adding(addend) else {
      throw CommandError("ERR increment would produce NaN or Infinity")
    }
    let text = Bytes(sum.decimal)
    view.put(key, text, expiry: .keep)
    return .bulk(text)
  }

  /// Returns false if the key is absent, or if it is to become permanent and already is.
  private static func setExpiry(_ expiry: Expiry, of key: Bytes, on view: inout KeyView) -> Bool {
    guard let entry = view[key], expiry != .permanent || entry.remainingMilliseconds != nil else {
      return false
    }
    view.put(key, entry.value, expiry: expiry)
    return true
  }

  /// A permanent key counts as expiring later than any time.
  private static func allows(
    _ conditions: ExpiryConditions, _ expiry: Expiry, current: UInt64?
  ) -> Bool {
    guard let current else { return conditions.isDisjoint(with: [.ifExpiring, .ifLater]) }
    let new: UInt64 = if case .after(let milliseconds) = expiry { milliseconds } else { 0 }
    return !conditions.contains(.ifPermanent) && (new > current || !conditions.contains(.ifLater))
      && (new < current || !conditions.contains(.ifEarlier))
  }

  private static func copy(
    _ source: Bytes, to target: Bytes, replaces: Bool, on view: inout KeyView
  ) -> Bool {
    guard let entry = view[source], replaces || view[target] == nil else { return false }
    let limits = TransactionLimits.timeToLive
    let expiry = entry.remainingMilliseconds.map {
      Expiry.after(milliseconds: min(max($0, limits.lowerBound), limits.upperBound))
    }
    view.put(target, entry.value, expiry: expiry ?? .permanent)
    return true
  }
}
