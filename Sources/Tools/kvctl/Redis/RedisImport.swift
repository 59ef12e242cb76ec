internal import KVBase
internal import KVClient
internal import KVCommand
internal import KVCommandLine
internal import KVLoop
internal import KVRESP
internal import KVText

/// Copies one database of a Redis server. It holds one page of keys, one page of elements, and a
/// 16-byte digest of every key.
struct RedisImport {
  private static let pageKeys = 500
  /// Later expiries are not tracked, which bounds the size of `expiries`.
  private static let trackedSeconds = 86_400
  /// Allows for the delay between the expiry of a key in the source and that of its copy.
  private static let expirySlackSeconds = 2

  private let source: RedisConnection
  private var writer: RedisWriter
  private var progress = Progress("redis import")
  private var hasFieldExpiry = true
  private var trustsClock = false
  /// A scan returns keys again if Redis shrinks its table, which expiries can cause.
  private var seen: Set<UInt128> = []
  /// The number of keys that expire in each second of `progress`.
  private var expiries: [Int: Int] = [:]
  private(set) var copied = 0
  /// The keys that were not copied, and the keys that were copied without some of their state.
  private(set) var skipped = 0
  private(set) var incomplete = 0

  init(from source: RedisConnection, to target: RedisKeyspace) {
    self.source = source
    writer = RedisWriter(to: target)
  }

  /// The number of copied keys that may have expired by now.
  var expired: Int {
    let now = Int(progress.seconds) + Self.expirySlackSeconds
    return expiries.reduce(0) { $0 + ($1.key <= now ? $1.value : 0) }
  }

  mutating func run() async throws {
    defer { progress.clear() }
    trustsClock = try sourceConfirmsClock()
    let total = try source.call(["DBSIZE"]).number
    var cursor: Bytes = "0"
    var keys: [Bytes] = []
    repeat {
      let scan: [Bytes] = ["SCAN", cursor, "COUNT", Bytes(Self.pageKeys.description)]
      (cursor, keys) = try source.call(scan).labeledStrings
      try await copy(keys)
      for (key, problem) in try await writer.finish().sorted(by: { $0.key < $1.key }) {
        copied -= 1
        skip(key, problem)
      }
      progress.update(count: copied, share: min(1, Double(copied) / Double(max(1, total))))
    } while cursor != "0"
  }

  /// A deadline from a wrong clock would delete keys early, so two machines must agree on the time.
  private func sourceConfirmsClock() throws -> Bool {
    try source.send([["TIME"]])
    let reply = try source.next(tolerating: ["NOPERM", "ERR unknown command"])
    guard !reply.isError, let text = try reply.items.first?.bytes,
      let seconds = Int(text.string)
    else { return false }
    let own = Int(SystemClock.wallMilliseconds() / 1000)
    return (own - 1...own + 1).contains(seconds)
  }

  private mutating func copy(_ all: [Bytes]) async throws {
    var keys: [Bytes] = []
    for key in all {
      let digest = UInt128(XXH3.hash(key)) << 64 | UInt128(UInt(bitPattern: key.array.hashValue))
      guard seen.insert(digest).inserted else { continue }
      if (1...Limits.keyBytes).contains(key.count) {
        keys.append(key)
      } else {
        skip(key, "a key must have 1 to \(Limits.keyBytes) bytes")
      }
    }
    try source.send(keys.map { ["TYPE", $0] })
    var strings: [Bytes] = []
    for (key, reply) in try keys.map({ ($0, try source.next()) }) {
      guard case .simple(let type) = reply else { throw KVError.unexpectedReply }
      if let kind = CollectionHead.Kind(rawValue: type) {
        try await copy(key, kind)
      } else if type == "string" {
        strings.append(key)
      } else if type != "none" {
        skip(key, "the type \(type) is not supported")
      }
    }
    try await copy(strings: strings)
  }

  private mutating func copy(strings keys: [Bytes]) async throws {
    // One byte more than the limit shows that a value is too long, without transferring all of it.
    let end = Bytes(Limits.valueBytes.description)
    try source.send(
      keys.flatMap { key -> [[Bytes]] in [["GETRANGE", key, "0", end], ["PTTL", key]] })
    for key in keys {
      let value = try source.next().bytes
      let timeToLive = try source.next().number
      guard timeToLive != -2 else { continue }
      guard value.count <= Limits.valueBytes else {
        skip(key, "its value exceeds \(Limits.valueBytes) bytes")
        continue
      }
      let expiry = count(timeToLive: timeToLive)
      let option: Bytes = trustsClock ? "PXAT" : "PX"
      try await writer.add("SET", key, [value] + (expiry.map { [option, $0] } ?? []))
    }
  }

  private mutating func copy(_ key: Bytes, _ kind: CollectionHead.Kind) async throws {
    var pages = CollectionPages(key, kind, from: source)
    var page: CollectionPages.Page
    var expiringFields = 0
    try await writer.add("DEL", key)
    if kind == .stream {
      try await StreamImport(key: key, source: source).copyGroups(to: &writer)
    }
    repeat {
      page = try pages.next()
      // The key has expired, possibly after some of its pages were copied.
      guard page.timeToLive != -2 else { return try await writer.add("DEL", key) }
      guard page.elements.allSatisfy({ Self.fits($0, kind) }) else {
        copied += 1
        return writer.abandon(key, "one of its elements exceeds \(Limits.valueBytes) bytes")
      }
      if kind == .hash { expiringFields += try countExpiring(page.elements.map { $0[0] }, in: key) }
      for element in page.elements { try await writer.add(element: element, to: key, kind) }
    } while !pages.isAtEnd
    if kind == .stream { try await finishStream(key, lastEntry: pages.cursor) }
    if expiringFields > 0 {
      omit("the expiry of \(Measure.counted(expiringFields, "field"))", of: key)
    }
    try await writer.expect(length: page.length, of: key, kind)
    if let time = count(timeToLive: page.timeToLive) {
      try await writer.add(trustsClock ? "PEXPIREAT" : "PEXPIRE", key, [time])
    }
  }

  /// The limit applies to a stream entry as a whole. The overhead bounds its number of arguments.
  private static func fits(_ element: [Bytes], _ kind: CollectionHead.Kind) -> Bool {
    guard kind == .stream else { return element.allSatisfy { $0.count <= Limits.valueBytes } }
    return element.reduce(0) { $0 + max(32, $1.count) } <= Limits.valueBytes
  }

  private mutating func countExpiring(_ fields: [Bytes], in key: Bytes) throws -> Int {
    guard hasFieldExpiry, !fields.isEmpty else { return 0 }
    try source.send([["HPTTL", key, "FIELDS", Bytes(fields.count.description)] + fields])
    let reply = try source.next(tolerating: ["ERR unknown command", "ERR unsupported command"])
    if case .error = reply { hasFieldExpiry = false }
    return hasFieldExpiry ? try reply.items.count { try $0.number >= 0 } : 0
  }

  /// A stream outlives its entries, and never uses the ID of a deleted entry again.
  private mutating func finishStream(_ key: Bytes, lastEntry: Bytes) async throws {
    try source.send([["XINFO", "STREAM", key]])
    let reply = try source.next(tolerating: ["ERR no such key", "ERR unsupported command"])
    if reply.errorMessage?.hasPrefix("ERR unsupported") == true {
      return try await finishStreamWithoutInfo(key, lastEntry: lastEntry)
    }
    guard !reply.isError else { return }
    try await StreamImport(key: key, source: source)
      .copyCounters(reply, isEmpty: lastEntry == "0", to: &writer)
  }

  /// Release 0.4.0 of kvstore has no `XINFO`. Its `XREAD` finds nothing at `+` if the entry with
  /// the highest ID was deleted.
  private mutating func finishStreamWithoutInfo(_ key: Bytes, lastEntry: Bytes) async throws {
    guard try source.call(["XREAD", "STREAMS", key, "+"]).isNull else { return }
    omit("the ID of its deleted last entry", of: key)
    if lastEntry == "0" { try await reserve(id: "0-1", in: key) }
  }

  private mutating func reserve(id: Bytes, in key: Bytes) async throws {
    try await writer.add("XADD", key, [id, "", ""])
    try await writer.add("XDEL", key, [id])
  }

  /// Counts a copied key, and returns its expiry as an argument if it has one. Redis keeps every
  /// expiry as an absolute time, so the copy does too if it can trust the clock.
  private mutating func count(timeToLive milliseconds: Int) -> Bytes? {
    copied += 1
    guard milliseconds >= 0 else { return nil }
    if milliseconds / 1000 < Self.trackedSeconds {
      expiries[Int(progress.seconds) + milliseconds / 1000, default: 0] += 1
    }
    let now = trustsClock ? SystemClock.wallMilliseconds() : 0
    return Bytes((now + UInt64(max(1, milliseconds))).description)
  }

  private mutating func skip(_ key: Bytes, _ problem: String) {
    skipped += 1
    report(key, "was not copied: \(problem.escaped)")
  }

  private mutating func omit(_ part: String, of key: Bytes) {
    incomplete += 1
    report(key, "was copied without \(part)")
  }

  private mutating func report(_ key: Bytes, _ text: String) {
    progress.clear()
    Console.err("kvctl: key '\(Self.shown(key))' \(text)")
  }

  static func shown(_ key: Bytes) -> String {
    Escaping.printable(key.array.prefix(200)) + (key.count > 200 ? "…" : "")
  }
}
