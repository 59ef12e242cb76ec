internal import KVBase
internal import KVClient
internal import KVCommand
internal import KVCommandLine
internal import KVRESP
internal import KVText

/// A digest of each key of a Redis database, which shows later whether the database has changed.
///
/// Redis has no revisions, and its counter of writes covers all databases and restarts at each
/// save. A user without `INFO` cannot read it either.
struct KeyDigests {
  private struct State {
    var digest: Int
    /// The bounds of the key's deadline, in milliseconds since `start`.
    var deadline: ClosedRange<Int>?
    var wasSeenAgain = false
  }

  private static let pageKeys = 500
  /// Allows for the drift between the source's clock and this machine's.
  private static let slackMilliseconds = 1000

  private let source: RedisConnection
  private let start = ContinuousClock.now
  /// By the hash of the key.
  private var states: [Int: State] = [:]

  init(of source: RedisConnection) throws {
    self.source = source
    var found: [Int: State] = [:]
    try readAll { key, state in found[key.hashValue] = state }
    states = found
  }

  private var now: Int { Int((ContinuousClock.now - start) / .milliseconds(1)) }

  /// Reads the database again. A key may have expired, but any other difference is an error.
  func requireUnchanged() throws {
    var states = states
    try readAll { key, new in
      let old = states[key.hashValue]
      let keepsDeadline =
        if let before = old?.deadline, let after = new.deadline { before.overlaps(after) } else {
          old?.deadline == new.deadline
        }
      guard old?.digest == new.digest, keepsDeadline else {
        throw Self.changed("key '\(RedisImport.shown(key))' has changed")
      }
      states[key.hashValue]?.wasSeenAgain = true
    }
    let end = now
    let deleted = states.values.count {
      !$0.wasSeenAgain && ($0.deadline?.lowerBound ?? .max) > end
    }
    guard deleted == 0 else { throw Self.changed("it has lost \(Measure.counted(deleted, "key"))") }
  }

  private static func changed(_ detail: String) -> KVError {
    KVError(.rejected, .aborted, "Redis was written during the import: \(detail); stop its clients")
  }

  private func readAll(_ visit: (Bytes, State) throws -> Void) throws {
    var progress = Progress("redis import: checking for writes")
    defer { progress.clear() }
    let total = try source.call(["DBSIZE"]).number
    var count = 0
    var cursor: Bytes = "0"
    var keys: [Bytes] = []
    repeat {
      let scan: [Bytes] = ["SCAN", cursor, "COUNT", Bytes(Self.pageKeys.description)]
      (cursor, keys) = try source.call(scan).labeledStrings
      let digests = try digests(of: keys)
      // The times come last, so that a key that has expired while it was read is left out.
      let sent = now
      try source.send(keys.map { ["PTTL", $0] })
      for (key, digest, time) in try zip(keys, digests).map({ ($0, $1, try source.next().number) })
      where time != -2 {
        let left = min(time, 1 << 60)
        let bounds = sent + left - Self.slackMilliseconds...now + left + Self.slackMilliseconds
        try visit(key, State(digest: digest, deadline: time < 0 ? nil : bounds))
      }
      count += keys.count
      progress.update(count: count, share: min(1, Double(count) / Double(max(1, total))))
    } while cursor != "0"
  }

  private func digests(of keys: [Bytes]) throws -> [Int] {
    try source.send(keys.map { ["TYPE", $0] })
    let types = try keys.map { _ in
      guard case .simple(let type) = try source.next() else { throw KVError.unexpectedReply }
      return type
    }
    var digests = types.map(\.hashValue)
    let strings = keys.indices.filter { types[$0] == "string" }
    // A longer value is not copied.
    let end = Bytes(Limits.valueBytes.description)
    try source.send(strings.map { ["GETRANGE", keys[$0], "0", end] })
    for at in strings { digests[at] ^= try source.next().bytes.hashValue }
    for at in keys.indices {
      guard let kind = CollectionHead.Kind(rawValue: types[at]) else { continue }
      digests[at] ^= try digest(of: keys[at], kind)
    }
    return digests
  }

  private func digest(of key: Bytes, _ kind: CollectionHead.Kind) throws -> Int {
    var hasher = Hasher()
    // A scan has no fixed order, and can repeat members.
    var members: Set<Int> = []
    var pages = CollectionPages(key, kind, from: source)
    repeat {
      for element in try pages.next().elements {
        if kind == .hash || kind == .set {
          members.insert(element.hashValue)
        } else {
          hasher.combine(element)
        }
      }
    } while !pages.isAtEnd
    hasher.combine(members)
    for part: Bytes in kind == .stream ? ["STREAM", "GROUPS"] : [] {
      try source.send([["XINFO", part, key]])
      var reply: [UInt8] = []
      try source.next(tolerating: ["ERR no such key", "ERR unsupported"])
        .encode(into: &reply, isRESP3: false)
      hasher.combine(reply)
    }
    return hasher.finalize()
  }
}
