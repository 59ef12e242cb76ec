internal import KVBase

/// Maps the stream IDs of one connection to the calls that await a response.
///
/// A stream ID is not reused until its response has arrived, and the next connection uses different
/// IDs. A late response is therefore never attributed to the wrong call.
struct StreamTable: Sendable {
  private var slots: [CallRef?] = []
  private var free: [UInt32] = []
  /// The high bits of every stream ID on the current connection.
  private var base: UInt32 = 0
  private static let slotBits: UInt32 = 20

  var count: Int { slots.count - free.count }
  var isFull: Bool { count >= ClientLimits.streamsPerConnection }

  mutating func open(_ call: CallRef) -> UInt32 {
    if let slot = free.popLast() {
      slots[Int(slot)] = call
      return base | slot
    }
    slots.append(call)
    return base | UInt32(slots.count - 1)
  }

  /// Returns `nil` if no request is pending on the stream.
  func call(on stream: UInt32) -> CallRef? {
    let slot = stream & (1 << Self.slotBits - 1)
    return stream ^ slot == base && Int(slot) < slots.count ? slots[Int(slot)] : nil
  }

  /// Closes a stream and returns its call, or `nil` if no request is pending on that stream.
  mutating func close(_ stream: UInt32) -> CallRef? {
    guard let call = call(on: stream) else { return nil }
    let slot = stream ^ base
    slots[Int(slot)] = nil
    free.append(slot)
    return call
  }

  /// Closes all streams after the connection has ended. Returns the open streams in ID order.
  mutating func closeAll() -> [(stream: UInt32, call: CallRef)] {
    var open: [(stream: UInt32, call: CallRef)] = []
    for (slot, call) in slots.enumerated() {
      if let call { open.append((base | UInt32(slot), call)) }
    }
    base &+= 1 << Self.slotBits
    slots = []
    free = []
    return open
  }
}
