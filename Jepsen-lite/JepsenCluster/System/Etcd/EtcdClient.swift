internal import KVBase
internal import KVCommandLine

/// An etcd client that uses one node until a request fails, and then switches to the next node.
final class EtcdClient: SystemClient {
  private let endpoints: [EtcdEndpoint]
  private let current: Locked<Int>
  /// Maximum number of attempts of `add` when concurrent writes conflict with it.
  private static let addTries = 32

  init(_ endpoints: [EtcdEndpoint], first: Int) {
    self.endpoints = endpoints
    current = Locked(first)
  }

  func close() async {
    for endpoint in endpoints { endpoint.close() }
  }

  func perform(_ call: Call, timeout: Duration) async -> CallResult {
    switch call {
    case .read(let key, let level): await read(key, level, timeout)
    case .write(let key, let value):
      await request("/v3/kv/put", Self.put(key, value), timeout) { answer, json in
        answer.version = Self.revision(json)
      }
    case .compareAndSet(let key, let expected, let new):
      await transact(
        expected.map { Self.hasValue(key, $0) } ?? Self.isAt(key, 0),
        "{\"request_put\":\(Self.put(key, new))}", timeout)
    case .replace(let key, let seen, let new):
      await transact(
        Self.isAt(key, seen.version), "{\"request_put\":\(Self.put(key, new))}", timeout)
    case .delete(let key):
      await request("/v3/kv/deleterange", Self.name(key), timeout) { answer, json in
        answer.version = Self.revision(json)
      }
    case .deleteVersion(let key, let version):
      await transact(
        Self.isAt(key, version), "{\"request_delete_range\":\(Self.name(key))}", timeout)
    case .add(let key, let delta): await add(key, delta, timeout)
    case .scan(let prefix): await scan(prefix, timeout)
    case .run, .push, .pop, .insert, .remove: CallResult(.unsupported)
    }
  }

  // MARK: Calls

  private func read(_ key: String, _ level: Call.Level, _ timeout: Duration) async -> CallResult {
    switch level {
    case .session, .staleWithin: return CallResult(.unsupported)
    case .linearizable, .stale: break
    }
    let body = "{\"key\":\"\(Self.encoded(key))\",\"serializable\":\(level == .stale)}"
    return await request("/v3/kv/range", body, timeout) { answer, json in
      answer.served = level == .stale ? "serializable" : "linearizable"
      guard let record = json["kvs"]?.list?.first else { return }
      answer.value = Self.text(record["value"])
      answer.version = UInt64(record["mod_revision"]?.integer ?? 0)
    }
  }

  private func scan(_ prefix: String, _ timeout: Duration) async -> CallResult {
    let end = Encodings.base64(Self.end(ofPrefix: prefix))
    let body = "{\"key\":\"\(Self.encoded(prefix))\",\"range_end\":\"\(end)\"}"
    return await request("/v3/kv/range", body, timeout) { answer, json in
      answer.entries = (json["kvs"]?.list ?? []).map {
        CallResult.Entry(key: Self.text($0["key"]), value: Self.text($0["value"]))
      }
    }
  }

  private func transact(
    _ compare: String, _ success: String, _ timeout: Duration
  ) async -> CallResult {
    let body = "{\"compare\":[\(compare)],\"success\":[\(success)]}"
    return await request("/v3/kv/txn", body, timeout) { answer, json in
      if json["succeeded"] == .bool(true) {
        answer.version = Self.revision(json)
      } else {
        answer.outcome = .mismatch
      }
    }
  }

  /// etcd has no atomic increment, so read and compare-and-swap, and retry on a conflict.
  private func add(_ key: String, _ delta: Int64, _ timeout: Duration) async -> CallResult {
    let deadline = ContinuousClock.now + timeout
    for _ in 0..<Self.addTries {
      let found = await read(key, .linearizable, deadline - .now)
      guard found.outcome == .done else {
        return CallResult(.refused("can't increment: reading the current value failed"))
      }
      guard let before = Int64(found.value ?? "0") else {
        return CallResult(.refused("can't increment: the current value is not a number"))
      }
      var answer = await perform(
        .replace(key: key, found.seen, new: "\(before &+ delta)"),
        timeout: deadline - .now)
      if answer.outcome == .mismatch { continue }
      answer.sum = answer.outcome == .done ? before &+ delta : nil
      return answer
    }
    return CallResult(.refused("increment conflicted with other writes \(Self.addTries) times"))
  }

  // MARK: Requests

  private func request(
    _ path: String, _ body: String, _ timeout: Duration, _ fill: (inout CallResult, JSON) -> Void
  ) async -> CallResult {
    guard timeout > .zero else {
      return CallResult(.refused("timed out before the request was sent"))
    }
    let now = current.withLock { $0 }
    switch await endpoints[now].request(path, body, timeout) {
    case .response(let json):
      var answer = CallResult(.done)
      answer.node = UInt32(now + 1)
      fill(&answer, json)
      return answer
    case .refused(let why):
      current.withLock { $0 = (now + 1) % endpoints.count }
      return CallResult(.refused(why))
    case .unknown(let why):
      current.withLock { $0 = (now + 1) % endpoints.count }
      return CallResult(.unknown(why))
    }
  }

  private static func name(_ key: String) -> String { "{\"key\":\"\(Self.encoded(key))\"}" }

  private static func put(_ key: String, _ value: String) -> String {
    "{\"key\":\"\(Self.encoded(key))\",\"value\":\"\(Self.encoded(value))\"}"
  }

  private static func hasValue(_ key: String, _ value: String) -> String {
    "{\"key\":\"\(Self.encoded(key))\",\"target\":\"VALUE\",\"result\":\"EQUAL\","
      + "\"value\":\"\(Self.encoded(value))\"}"
  }

  /// Builds a comparison of the key's modification revision. Version 0 means that the key is
  /// absent.
  private static func isAt(_ key: String, _ version: UInt64) -> String {
    "{\"key\":\"\(Self.encoded(key))\",\"target\":\"MOD\",\"result\":\"EQUAL\","
      + "\"mod_revision\":\"\(version)\"}"
  }

  private static func revision(_ json: JSON) -> UInt64 {
    UInt64(json["header"]?["revision"]?.integer ?? 0)
  }

  /// Decodes a base64 field. etcd omits empty fields, so a missing field decodes as "".
  private static func text(_ encoded: JSON?) -> String {
    String(decoding: Encodings.bytes(base64: encoded?.text ?? "") ?? [], as: UTF8.self)
  }

  /// etcd's JSON API encodes bytes as base64.
  private static func encoded(_ text: String) -> String { Encodings.base64(Array(text.utf8)) }

  /// Returns the first key after all keys with the prefix. A single zero byte means no upper bound.
  private static func end(ofPrefix prefix: String) -> [UInt8] {
    KeyOrder.end(ofPrefix: Bytes(prefix))?.array ?? [0]
  }
}
