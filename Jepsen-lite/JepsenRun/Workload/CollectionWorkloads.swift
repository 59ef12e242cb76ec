internal import JepsenCluster
internal import JepsenHistory
internal import KVBase

/// Encodes a list or a set as a single record of comma-separated elements.
private enum Elements {
  static func decode(_ text: String?) -> [Substring] {
    (text ?? "").split(separator: ",")
  }

  static func value(_ text: String?) -> HistoryValue {
    .list(decode(text).map { .text(String($0)) })
  }

  static func adding(_ element: String, to text: String?) -> String {
    text.map { $0.isEmpty ? element : "\($0),\(element)" } ?? element
  }

  /// Returns the sorted union of the siblings' elements. If there is only one value, its elements
  /// keep their order.
  static func union(_ siblings: [String]) -> [String] {
    siblings.count == 1
      ? decode(siblings[0]).map(String.init)
      : Set(siblings.flatMap { decode($0).map(String.init) }).sorted()
  }
}

/// Append-only lists. An append reads the record and replaces it only if the version is unchanged.
struct ListWorkload: Workload {
  private let activeKeys: RotatingKeys

  init(keys: Int) { activeKeys = RotatingKeys("list", keys: keys, usesPerKey: 200) }

  var hotKey: String { "list-0" }
  var checks: [Check] { [.linearizable(.list), .noLostWrites] }
  var kinds: [HistoryOperation.Kind] { [.read, .append] }

  func step(_ caller: Caller) async {
    if caller.random.chance(1, in: 2) {
      await caller.read(activeKeys.pick(&caller.random), .linearizable, Elements.value)
      return
    }
    let key = activeKeys.use(&caller.random)
    let element = caller.uniqueText()
    let operation = caller.begin(.append, key, value: .text(element))
    let answer = await caller.readAndReplace(key) { Elements.adding(element, to: $0.last) }
    caller.end(operation, answer)
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    for key in activeKeys.all {
      await caller.retryRead { await caller.read(key, .linearizable, Elements.value) }
    }
  }
}

/// Grow-only sets. Each set is one record, and an addition is a read-modify-write. In an ap
/// keyspace with siblings, the client that adds the next element merges the siblings. Under
/// last-write-wins, additions may be lost, and the losses are counted. A keyspace with the conflict
/// policy `set` stores the elements itself.
struct SetWorkload: Workload {
  static let prefix = "set"
  /// Number of additions to one set in an ap keyspace before a new key replaces it.
  static let apElementsPerSet = 50

  private let activeKeys: RotatingKeys
  /// The ap keyspace under test, or `nil` for a linearizable system such as a cp keyspace.
  private let keyspace: KVKeyspace?

  init(keys: Int, in keyspace: KVKeyspace? = nil) {
    self.keyspace = keyspace
    activeKeys = RotatingKeys(
      Self.prefix, keys: keys, usesPerKey: keyspace == nil ? 200 : Self.apElementsPerSet)
  }

  var hotKey: String { "\(Self.prefix)-0" }
  var checks: [Check] {
    guard let keyspace else { return [.linearizable(.set), .noLostWrites] }
    return keyspace.lastWriteWins
      ? [.lostAdditions, .setStaleness(ignoresRaces: true)]
      : [.noLostWrites, .setStaleness(ignoresRaces: false)]
  }
  var kinds: [HistoryOperation.Kind] { [.read, .add] }

  func step(_ caller: Caller) async {
    if caller.random.chance(1, in: 2) {
      await caller.readAll(activeKeys.pick(&caller.random), .linearizable, Self.value)
      return
    }
    let key = activeKeys.use(&caller.random)
    let element = caller.uniqueText()
    let operation = caller.begin(.add, key, value: .text(element))
    guard keyspace?.conflict != .set else {
      return caller.end(operation, await caller.perform(.insert(key: key, member: element)))
    }
    let answer = await caller.readAndReplace(key) {
      (Elements.union($0) + [element]).joined(separator: ",")
    }
    caller.end(operation, answer)
  }

  static func value(_ siblings: [String]) -> HistoryValue {
    .list(Elements.union(siblings).sorted().map { .text($0) })
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    for key in activeKeys.all {
      await caller.retryRead { await caller.readAll(key, .linearizable, Self.value) }
    }
  }
}
