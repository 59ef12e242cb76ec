import KVBase
import KVCommand

/// A naive model of a Redis database, which shares no code with the executor. It has only the
/// commands of the simulator's workloads. Replies are in RESP2, and an error is only its code.
struct ReferenceDatabase {
  enum Value: Equatable {
    case string(String)
    case hash([String: String])
    case list([String])
  }

  struct Item: Equatable {
    var value: Value
    /// 0 if the key does not expire.
    var deadline: ExpiryDeadline = 0
    var version = LogIndex.zero
  }

  private static let holdMilliseconds: UInt64 = 30_000
  private static let wrongType = "-WRONGTYPE"

  /// Overdue keys stay here, because `DBSIZE` may count them.
  private(set) var items: [String: Item] = [:]
  /// The popped elements whose delivery is not confirmed, oldest first.
  private(set) var holds:
    [(number: UInt64, deadline: ExpiryDeadline, key: String, element: String)] = []
  /// The group's elapsed time. It never decreases, so an expired key cannot return.
  private(set) var now: UInt64 = 0
  /// The version that the next writes get.
  var version = LogIndex.zero
  var messages: [RedisEntry.Message] = []

  mutating func advance(to time: UInt64) { now = max(now, time) }

  func isLive(deadline: ExpiryDeadline) -> Bool { deadline == 0 || !deadline.isDue(at: now) }

  var liveKeyCount: Int { items.values.count { isLive(deadline: $0.deadline) } }

  subscript(key: String) -> Item? {
    get { items[key].flatMap { isLive(deadline: $0.deadline) ? $0 : nil } }
    set {
      items[key] = newValue
      items[key]?.version = version
    }
  }

  /// Returns the number of held elements that have gone back to their lists.
  mutating func returnOverdueElements() -> Int {
    let overdue = holds.prefix { $0.deadline.isDue(at: now) }
    holds.removeFirst(overdue.count)
    for hold in overdue.reversed() { _ = runOnList(["LPUSH", hold.key, hold.element]) }
    return overdue.count
  }

  /// Runs a call, and returns a description of the correct result if `result` is not one.
  ///
  /// `result` decides only the choices that the executor has: the end of a pipeline, the number of
  /// a hold, the overdue keys that `DBSIZE` counts, and an abort because of an absent key.
  mutating func run(_ call: RedisCall, returning result: RedisResult) -> String? {
    var commands = call.commandList
    if call.kind == .confirmation {
      holds.removeAll { hold in commands[0].contains { $0.load(UInt64.self, at: 0) == hold.number }
      }
      commands = []
    }
    let versions = call.watched.map { self[$0.key.string]?.version ?? .zero }
    if versions != call.watched.map(\.version) {
      return result.status == .aborted ? nil : "an abort"
    }
    // A key that was created and deleted since `WATCH` may count as changed.
    if result.status == .aborted, call.watched.contains(where: { $0.version == .zero }) {
      return nil
    }
    let replies = result.replyList.map(\.string).map {
      $0.utf8.first == UInt8(ascii: "-") ? String($0.prefix { $0 != " " }) : $0
    }
    if call.kind == .pipeline { commands = Array(commands.prefix(max(1, replies.count))) }
    let expected = commands.enumerated().map { at, command in
      run(
        command.map(\.string), hold: result.delivery, reply: at < replies.count ? replies[at] : "")
    }
    return result.status == .done && replies == expected ? nil : "\(expected)"
  }

  private mutating func run(_ words: [String], hold: UInt64, reply: String) -> String {
    switch words[0] {
    case "DBSIZE":
      let sizes = (liveKeyCount...items.count).map(Self.number)
      return sizes.contains(reply) ? reply : sizes[0]
    case "PUBLISH":
      messages.append(RedisEntry.Message(channel: Bytes(words[1]), payload: Bytes(words[2])))
      return Self.number(0)
    case "BLPOP":
      guard case .list(let list)? = self[words[1]]?.value else { return "*-1\r\n" }
      holds.append((hold, ExpiryDeadline(now + Self.holdMilliseconds), words[1], list[0]))
      _ = runOnList(["LPOP", words[1], "1"])
      return Self.array([words[1], list[0]])
    case "GET", "INCR": return runOnString(words)
    case "HSET", "HDEL", "HMGET": return runOnHash(words)
    case "RPUSH", "LPOP", "LLEN": return runOnList(words)
    default: return runOnKey(words)
    }
  }

  private mutating func runOnKey(_ words: [String]) -> String {
    let key = words[1]
    if words[0] == "SET" {
      let deadline = UInt64(words.dropFirst(4).first ?? "").map { ExpiryDeadline(now + $0) }
      self[key] = Item(value: .string(words[2]), deadline: deadline ?? 0)
      return "+OK\r\n"
    }
    guard let item = self[key] else { return words[0] == "RENAME" ? "-ERR" : Self.number(0) }
    switch words[0] {
    case "RENAME":
      self[key] = nil
      self[words[2]] = item
      return "+OK\r\n"
    case "DEL": self[key] = nil
    case "PEXPIRE":
      self[key] = Item(value: item.value, deadline: ExpiryDeadline(now + (UInt64(words[2]) ?? 0)))
    case "PERSIST" where item.deadline == 0: return Self.number(0)
    case "PERSIST": self[key] = Item(value: item.value)
    default: precondition(words[0] == "EXISTS", "the model lacks the command \(words[0])")
    }
    return Self.number(1)
  }

  private mutating func runOnString(_ words: [String]) -> String {
    let item = self[words[1]]
    guard case .string(let text) = item?.value ?? .string("0") else { return Self.wrongType }
    if words[0] == "GET" { return Self.bulk(item == nil ? nil : text) }
    guard let old = Int(text) else { return "-ERR" }
    update(words[1], to: .string("\(old + 1)"))
    return Self.number(old + 1)
  }

  private mutating func runOnHash(_ words: [String]) -> String {
    guard case .hash(var hash) = self[words[1]]?.value ?? .hash([:]) else { return Self.wrongType }
    if words[0] == "HMGET" { return Self.array(words[2...].map { hash[$0] }) }
    let before = hash.count
    if words[0] == "HSET" {
      for at in stride(from: 2, to: words.count, by: 2) { hash[words[at]] = words[at + 1] }
    } else if hash.removeValue(forKey: words[2]) == nil {
      return Self.number(0)
    }
    update(words[1], to: hash.isEmpty ? nil : .hash(hash))
    return Self.number(abs(hash.count - before))
  }

  private mutating func runOnList(_ words: [String]) -> String {
    guard case .list(let list) = self[words[1]]?.value ?? .list([]) else { return Self.wrongType }
    switch words[0] {
    case "LLEN": return Self.number(list.count)
    case "LPOP":
      guard !list.isEmpty, let count = Int(words[2]) else { return "*-1\r\n" }
      update(words[1], to: count < list.count ? .list(Array(list[count...])) : nil)
      return Self.array(Array(list.prefix(count)))
    default:
      update(words[1], to: .list(words[0] == "LPUSH" ? [words[2]] + list : list + [words[2]]))
      return Self.number(list.count + 1)
    }
  }

  /// Keeps the key's deadline.
  private mutating func update(_ key: String, to value: Value?) {
    self[key] = value.map { Item(value: $0, deadline: self[key]?.deadline ?? 0) }
  }

  private static func number(_ number: Int) -> String { ":\(number)\r\n" }

  private static func bulk(_ text: String?) -> String {
    text.map { "$\($0.utf8.count)\r\n\($0)\r\n" } ?? "$-1\r\n"
  }

  private static func array(_ texts: [String?]) -> String {
    "*\(texts.count)\r\n" + texts.map(bulk).joined()
  }
}

extension ReferenceDatabase {
  /// Whether a key has the record. Only commands can read the contents of a collection.
  func has(_ record: Record?, at key: Bytes) -> Bool {
    guard let item = self[key.string] else { return record == nil }
    guard let record, record.version == item.version else { return false }
    switch item.value {
    case .string(let text): return record.value.string == text
    case .hash: return CollectionHead(record.value)?.kind == .hash
    case .list: return CollectionHead(record.value)?.kind == .list
    }
  }
}

extension RedisCall {
  var commandList: [[Bytes]] {
    var reader = ByteReader(commands)
    var list = [[Bytes]]()
    while let arguments = try? Self.arguments(from: &reader) { list.append(arguments) }
    return list
  }
}
