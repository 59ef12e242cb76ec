internal import KVBase
internal import KVCommand

/// Parses arguments whose number matches the command's arity. If several arguments are wrong, the
/// order of the checks selects the same error as in Valkey.
struct DataCommandParser {
  let name: String
  let arguments: [Bytes]
  let database: Int?
  /// The wall clock in milliseconds.
  let now: Int64
  let keepsAbsoluteTimes: Bool

  /// The unit and origin of a time argument. The names are those of the options of `SET`.
  private enum TimeForm: String {
    case ex, px, exat, pxat

    var milliseconds: Int64 { self == .ex || self == .exat ? 1000 : 1 }
    var isAbsolute: Bool { self == .exat || self == .pxat }
  }

  private struct Options {
    var condition = DataCommand.Condition.always
    var expiry: Expiry?
    var returnsOldValue = false
  }

  private var key: Bytes { arguments[1] }
  private var allKeys: [Bytes] { Array(arguments.dropFirst()) }
  private var invalidTime: CommandError {
    CommandError("ERR invalid expire time in '\(name)' command")
  }

  func parse() throws(CommandError) -> DataCommand {
    switch name {
    case "get": .get(key)
    case "set": try parseSet()
    case "mget": .getMany(allKeys)
    case "getrange", "substr":
      .getRange(key, start: try arguments[2].integer(), end: try arguments[3].integer())
    case "strlen": .length(key)
    case "type": .type(key)
    case "exists", "touch": .exists(allKeys)
    case "ttl": .timeToLive(key, inMilliseconds: false, isAbsolute: false)
    case "pttl": .timeToLive(key, inMilliseconds: true, isAbsolute: false)
    case "expiretime": .timeToLive(key, inMilliseconds: false, isAbsolute: true)
    case "pexpiretime": .timeToLive(key, inMilliseconds: true, isAbsolute: true)
    case "setnx":
      .set(key, value: arguments[2], condition: .ifAbsent, expiry: .permanent, reply: .flag)
    case "getset":
      .set(key, value: arguments[2], condition: .always, expiry: .permanent, reply: .oldValue)
    case "setex", "psetex":
      .set(
        key, value: arguments[3], condition: .always,
        expiry: try positiveExpiry(arguments[2], name == "setex" ? .ex : .px), reply: .status)
    case "mset":
      .setMany(
        try pairs(1..<arguments.count), condition: .always, expiry: .permanent, reply: .status)
    case "msetnx":
      .setMany(
        try pairs(1..<arguments.count), condition: .ifAbsent, expiry: .permanent, reply: .flag)
    case "msetex": try parseSetManyWithOptions()
    case "setrange": try parseSetRange()
    case "append": .append(key, value: arguments[2])
    case "incr": .increment(key, by: 1)
    case "decr": .increment(key, by: -1)
    case "incrby": .increment(key, by: try arguments[2].integer())
    case "decrby": try parseDecrement()
    // The evaluator parses the amount, because that can take a millisecond.
    case "incrbyfloat": .incrementFloat(key, by: arguments[2])
    case "getex":
      try options(from: 2, allowing: ["persist"]).expiry.map { .getAndExpire(key, $0) } ?? .get(key)
    case "getdel": .getAndExpire(key, .elapsed)
    case "del", "unlink": .delete(allKeys)
    case "delifeq": .deleteIfEqual(key, value: arguments[2])
    case "expire": try parseExpire(.ex)
    case "pexpire": try parseExpire(.px)
    case "expireat": try parseExpire(.exat)
    case "pexpireat": try parseExpire(.pxat)
    case "persist": .persist(key)
    case "rename", "renamenx": .rename(key, to: arguments[2], replaces: name == "rename")
    case "copy": try parseCopy()
    default: preconditionFailure("\(name) is not a data command")
    }
  }

  private func parseSet() throws(CommandError) -> DataCommand {
    let options = try options(from: 3, allowing: ["nx", "xx", "ifeq", "get", "keepttl"])
    return .set(
      key, value: arguments[2], condition: options.condition, expiry: options.expiry ?? .permanent,
      reply: options.returnsOldValue ? .oldValue : .status)
  }

  private func parseSetManyWithOptions() throws(CommandError) -> DataCommand {
    guard let count = DecimalText.parse(arguments[1]), count > 0, count <= Int32.max else {
      throw CommandError("ERR invalid numkeys value or out of range")
    }
    let end = 2 + 2 * Int(count)
    guard end <= arguments.count else { throw .syntax }
    let options = try options(from: end, allowing: ["nx", "xx", "keepttl"])
    return .setMany(
      try pairs(2..<end), condition: options.condition, expiry: options.expiry ?? .permanent,
      reply: .flag)
  }

  private func parseSetRange() throws(CommandError) -> DataCommand {
    let offset = try arguments[2].integer()
    guard offset >= 0 else { throw CommandError("ERR offset is out of range") }
    return .setRange(key, offset: Int(offset), value: arguments[3])
  }

  private func parseDecrement() throws(CommandError) -> DataCommand {
    let amount = try arguments[2].integer()
    guard amount != .min else { throw CommandError("ERR decrement would overflow") }
    return .increment(key, by: -amount)
  }

  private func parseExpire(_ form: TimeForm) throws(CommandError) -> DataCommand {
    var conditions: ExpiryConditions = []
    for option in arguments.dropFirst(3) {
      switch option.keyword {
      case "nx": conditions.insert(.ifPermanent)
      case "xx": conditions.insert(.ifExpiring)
      case "gt": conditions.insert(.ifLater)
      case "lt": conditions.insert(.ifEarlier)
      default: throw CommandError("ERR Unsupported option \(option.excerpt())")
      }
    }
    guard conditions == .ifPermanent || !conditions.contains(.ifPermanent) else {
      throw CommandError("ERR NX and XX, GT or LT options at the same time are not compatible")
    }
    guard !conditions.isSuperset(of: [.ifLater, .ifEarlier]) else {
      throw CommandError("ERR GT and LT options at the same time are not compatible")
    }
    return .expire(key, try expiry(try arguments[2].integer(), form), conditions: conditions)
  }

  private func parseCopy() throws(CommandError) -> DataCommand {
    var replaces = false
    var target = database
    var rest = arguments.dropFirst(3)
    while let option = rest.popFirst()?.keyword {
      if option == "replace" {
        replaces = true
      } else if option == "db", let number = rest.popFirst() {
        let index = Int(try number.integer())
        target = index
        guard Int32(exactly: index) != nil else {
          throw CommandError(
            "ERR value is out of range, value must between \(Int32.min) and \(Int32.max)")
        }
        guard (0..<CommandTable.databases).contains(index) else { throw .databaseOutOfRange }
      } else {
        throw .syntax
      }
    }
    guard target == database else {
      throw CommandError(
        "ERR COPY to another database is not supported: each database is a separate keyspace")
    }
    guard key != arguments[2] else {
      throw CommandError("ERR source and destination objects are the same")
    }
    return .copy(key, to: arguments[2], replaces: replaces)
  }

  private func pairs(_ range: Range<Int>) throws(CommandError) -> [KeyValuePair] {
    guard range.count.isMultiple(of: 2) else { throw .arity(name) }
    return stride(from: range.lowerBound, to: range.upperBound, by: 2).map {
      KeyValuePair(key: arguments[$0], value: arguments[$0 + 1])
    }
  }

  /// Parses the four time options and those in `allowed`. Different conditions exclude each other,
  /// and so do different expiry options. Any option except `IFEQ` can be repeated, and only the
  /// last time argument is checked.
  private func options(
    from start: Int, allowing allowed: @autoclosure () -> [String]
  ) throws(CommandError) -> Options {
    var result = Options()
    var expiryOption = String?.none
    var time = Bytes?.none
    var rest = arguments.dropFirst(start)
    while let option = rest.popFirst()?.keyword {
      let takesTime = TimeForm(rawValue: option) != nil
      guard takesTime || allowed().contains(option) else { throw .syntax }
      switch option {
      case "get": result.returnsOldValue = true
      case "nx", "xx":
        let condition: DataCommand.Condition = option == "nx" ? .ifAbsent : .ifPresent
        guard result.condition == .always || result.condition == condition else { throw .syntax }
        result.condition = condition
      case "ifeq":
        guard result.condition == .always, let value = rest.popFirst() else { throw .syntax }
        result.condition = .ifEqual(value)
      default:
        guard expiryOption == nil || expiryOption == option, !takesTime || !rest.isEmpty else {
          throw .syntax
        }
        expiryOption = option
        if takesTime { time = rest.popFirst() }
      }
    }
    guard let expiryOption else { return result }
    if let form = TimeForm(rawValue: expiryOption), let time {
      result.expiry = try positiveExpiry(time, form)
    } else {
      result.expiry = expiryOption == "keepttl" ? .keep : .permanent
    }
    return result
  }

  private func positiveExpiry(_ argument: Bytes, _ form: TimeForm) throws(CommandError) -> Expiry {
    let time = try argument.integer()
    guard time > 0 else { throw invalidTime }
    return try expiry(time, form)
  }

  /// A time beyond the store's limit is shortened, because clients use such times to mean "never".
  private func expiry(_ time: Int64, _ form: TimeForm) throws(CommandError) -> Expiry {
    let scaled = Int128(time) * Int128(form.milliseconds)
    let deadline = scaled + Int128(form.isAbsolute ? 0 : now)
    guard scaled >= Int64.min, deadline <= Int64.max else { throw invalidTime }
    guard deadline > now else { return .elapsed }
    let remaining = UInt64(deadline - Int128(now))
    if form.isAbsolute, keepsAbsoluteTimes, TransactionLimits.timeToLive.contains(remaining) {
      return .at(wallMilliseconds: UInt64(deadline))
    }
    return .after(milliseconds: min(remaining, TransactionLimits.timeToLive.upperBound))
  }
}
