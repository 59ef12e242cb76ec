internal import KVBase
internal import KVLeaderless
internal import KVWire

/// A multi-get: the reads of several keys that produce a single reply.
struct MultiGetOperation: Sendable {
  /// Maximum number of keys that are read concurrently. Each value can be a megabyte, and is held
  /// in memory until other replicas have responded.
  static let keysAtOnce = 32

  let caller: Requester
  let request: APRequest
  let names: [KeyName]
  let needed: Int
  private var requested = 0
  private var found: [FoundValues?]
  private var answered: [NodeID] = []
  private var bytes = 0

  init(caller: Requester, request: APRequest, names: [KeyName], needed: Int) {
    self.caller = caller
    self.request = request
    self.names = names
    self.needed = needed
    found = Array(repeating: nil, count: names.count)
  }

  var unrequested: Int { names.count - requested }

  /// Returns the index of the next key to read, or `nil` if all keys have been requested.
  mutating func next() -> Int? {
    guard requested < names.count else { return nil }
    defer { requested += 1 }
    return requested
  }

  mutating func add(_ read: FinishedRead, at position: Int) {
    requireInvariant(
      found[position] == nil, "key \(position) of a multi-get of \(names.count) finished twice")
    found[position] = read.found
    for node in read.responders where !answered.contains(node) { answered.append(node) }
    bytes += read.found.encodedSize
  }

  func reply(_ receipt: (_ responders: [NodeID]) -> APReceipt) -> Reply? {
    guard bytes <= Limits.multiGetBytes else { return .failed(APRefusals.valuesTooLarge) }
    guard requested == names.count else { return nil }
    let all = found.compactMap { $0 }
    guard all.count == found.count else { return nil }
    return .valuesOfKeys(all, receipt(answered))
  }
}
