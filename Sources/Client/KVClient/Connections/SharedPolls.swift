internal import KVBase
internal import KVClientCore
internal import KVCommand
internal import KVWire

/// Lets the equal long polls of one client share a call.
///
/// Watches of the same keys have the same cursors after any change that they have all received. A
/// further change then costs the node one reply, however many of them there are. A poll may join a
/// call that has already started, because its reply depends only on the cursors, and may come
/// before the end of the wait. All calls of a client have the same credentials.
struct SharedPolls {
  typealias Done = (Outcome) -> Void

  struct Key: Hashable {
    private let node: NodeID
    private let request: WatchRequest
    private let timeout: TimeAmount

    /// Returns `nil` unless the call is a long poll. Any other poll needs the current state.
    @inline(__always) init?(_ operation: ClientOperation, _ options: CallOptions) {
      guard case .watch(let node, let request) = operation, request.waitMilliseconds > 0,
        options.traceparent == nil
      else { return nil }
      self.node = node
      self.request = request
      timeout = options.timeout
    }
  }

  private final class Call {
    let key: Key
    let id: UInt64
    /// In the order of their arrival. A cancelled poll leaves `nil`.
    var polls: [(id: UInt64, done: Done)?] = []
    var remaining: Int = 0

    init(_ key: Key, id: UInt64) {
      self.key = key
      self.id = id
    }
  }

  /// Further polls start a new call. This also bounds the places that cancelled polls leave.
  private static var pollsPerCall: Int { 4096 }

  private var open: [Key: Call] = [:]
  private var calls: [UInt64: Call] = [:]
  private var places: [UInt64: (call: Call, index: Int)] = [:]

  /// Returns true if the poll has to start the call, which then has the poll's ID.
  mutating func add(_ id: UInt64, for key: Key, _ done: @escaping Done) -> Bool {
    let call: Call = open[key] ?? Call(key, id: id)
    if call.id == id {
      open[key] = call
      calls[id] = call
    }
    places[id] = (call, call.polls.count)
    call.polls.append((id, done))
    call.remaining += 1
    if call.polls.count == Self.pollsPerCall { close(call) }
    return call.id == id
  }

  /// Removes a poll. Also returns the ID of its call if no other poll waits for that.
  mutating func remove(_ id: UInt64) -> (done: Done, unused: UInt64?)? {
    guard let (call, index) = places.removeValue(forKey: id), let poll = call.polls[index].take()
    else { return nil }
    call.remaining -= 1
    if call.remaining == 0 { close(call) }
    return (poll.done, call.remaining == 0 ? call.id : nil)
  }

  /// Removes a call that has completed, and returns the callbacks of its polls.
  mutating func finish(_ id: UInt64) -> [Done] {
    guard let call: Call = calls.removeValue(forKey: id) else { return [] }
    close(call)
    for case let poll? in call.polls { places[poll.id] = nil }
    return call.polls.compactMap { $0?.done }
  }

  private mutating func close(_ call: Call) {
    if open[call.key] === call { open[call.key] = nil }
  }
}
