package import KVBase

/// The expiry of a key after a write.
package enum Expiry: Hashable, Sendable {
  case keep
  case permanent
  /// Within `TransactionLimits.timeToLive`.
  case after(milliseconds: UInt64)
  /// An absolute time, which is as far ahead as a valid time to live.
  case at(wallMilliseconds: UInt64)
  /// The time has already passed, so the key is deleted.
  case elapsed
}

/// The conditions of `EXPIRE` on the key's current expiry.
package struct ExpiryConditions: OptionSet, Hashable, Sendable {
  package let rawValue: UInt8
  package init(rawValue: UInt8) { self.rawValue = rawValue }

  package static let ifPermanent = Self(rawValue: 1)
  package static let ifExpiring = Self(rawValue: 2)
  package static let ifLater = Self(rawValue: 4)
  package static let ifEarlier = Self(rawValue: 8)
}

package struct KeyValuePair: Hashable, Sendable {
  package let key: Bytes
  package let value: Bytes
}

/// A command on named keys. Its keys and values are within the store's limits.
package enum DataCommand: Hashable, Sendable {
  package enum Condition: Hashable, Sendable {
    case always, ifAbsent, ifPresent
    case ifEqual(Bytes)
  }

  package enum SetReply: Hashable, Sendable {
    /// `OK`, or null if the condition does not hold.
    case status
    /// 1, or 0 if the condition does not hold.
    case flag
    case oldValue
  }

  case get(Bytes)
  /// `MGET`.
  case getMany([Bytes])
  case getRange(Bytes, start: Int64, end: Int64)
  /// `STRLEN`.
  case length(Bytes)
  case type(Bytes)
  /// `EXISTS` and `TOUCH`. A repeated key counts each time.
  case exists([Bytes])
  /// `TTL`, `PTTL`, `EXPIRETIME` and `PEXPIRETIME`.
  case timeToLive(Bytes, inMilliseconds: Bool, isAbsolute: Bool)
  /// `SET`, `SETNX`, `SETEX`, `PSETEX` and `GETSET`.
  case set(Bytes, value: Bytes, condition: Condition, expiry: Expiry, reply: SetReply)
  /// `MSET`, `MSETNX` and `MSETEX`. The condition must hold for all keys.
  case setMany([KeyValuePair], condition: Condition, expiry: Expiry, reply: SetReply)
  case setRange(Bytes, offset: Int, value: Bytes)
  case append(Bytes, value: Bytes)
  /// `INCR`, `DECR`, `INCRBY` and `DECRBY`.
  case increment(Bytes, by: Int64)
  /// The increment is the text of a valid number.
  case incrementFloat(Bytes, by: Bytes)
  /// `GETEX` with an option, and `GETDEL`, whose expiry is `elapsed`.
  case getAndExpire(Bytes, Expiry)
  /// `DEL` and `UNLINK`.
  case delete([Bytes])
  case deleteIfEqual(Bytes, value: Bytes)
  /// `EXPIRE` and its variants. The expiry is `after`, `at` or `elapsed`.
  case expire(Bytes, Expiry, conditions: ExpiryConditions)
  case persist(Bytes)
  case rename(Bytes, to: Bytes, replaces: Bool)
  case copy(Bytes, to: Bytes, replaces: Bool)

  /// `name` is that of the result of `CommandTable.resolve`. `database` is the selected one, if it
  /// is known. Without `keepsAbsoluteTimes`, the wall clock converts them to durations.
  package init(
    _ name: String, arguments: [Bytes], database: Int?, wallMilliseconds: UInt64,
    keepsAbsoluteTimes: Bool = false
  ) throws(CommandError) {
    let parser = DataCommandParser(
      name: name, arguments: arguments, database: database, now: Int64(wallMilliseconds),
      keepsAbsoluteTimes: keepsAbsoluteTimes)
    self = try parser.parse()
    guard keys.allSatisfy({ (1...Limits.keyBytes).contains($0.count) }) else { throw .keySize }
    guard arguments.allSatisfy({ $0.count <= Limits.valueBytes }) else { throw .valueSize }
  }

  /// The keys in the order of the arguments, with any repetitions.
  package var keys: [Bytes] {
    switch self {
    case .get(let key), .getRange(let key, _, _), .length(let key), .type(let key),
      .timeToLive(let key, _, _), .set(let key, _, _, _, _), .setRange(let key, _, _),
      .append(let key, _), .increment(let key, _), .incrementFloat(let key, _),
      .getAndExpire(let key, _), .deleteIfEqual(let key, _), .expire(let key, _, _),
      .persist(let key):
      [key]
    case .getMany(let keys), .exists(let keys), .delete(let keys): keys
    case .setMany(let pairs, _, _, _): pairs.map(\.key)
    case .rename(let source, let target, _), .copy(let source, let target, _): [source, target]
    }
  }

  /// Whether the command can change a key.
  package var isWrite: Bool {
    switch self {
    case .get, .getMany, .getRange, .length, .type, .exists, .timeToLive: false
    default: true
    }
  }

  /// Whether the reply or the writes depend on the current state of the keys.
  package var needsRead: Bool {
    switch self {
    case .set(_, _, .always, _, .status), .setMany(_, .always, _, _): false
    default: true
    }
  }
}
