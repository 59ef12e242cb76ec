internal import KVBase

/// A table of pending operations, addressed by generated IDs.
///
/// The low 16 bits of an ID are an array index. The next 40 bits are a counter that starts at a
/// random value and increases each time that index is reused. As a result, a late response matches
/// no entry, and neither does a response to a request from before a restart. The highest byte is
/// left free for callers (see `Transfer`).
struct PendingTable<Element: Sendable>: Sendable {
  private struct Slot: Sendable {
    var uses: UInt64
    var isUsed = false
    var element: Element?
  }

  static var limit: Int { 1 << 16 }
  private static var usesMask: UInt64 { (1 << 40) - 1 }

  private let firstUse: UInt64
  private var slots: [Slot] = []
  private var free: [UInt16] = []

  init(_ random: inout SeededRandom) { firstUse = random.next() & Self.usesMask }

  var count: Int { slots.count - free.count }
  var isEmpty: Bool { count == 0 }
  var isFull: Bool { count == Self.limit }

  /// Inserts an element and returns its ID. The table must not be full.
  mutating func insert(_ element: consuming Element) -> UInt64 {
    if free.isEmpty {
      precondition(slots.count < Self.limit, "pending table is full: \(slots.count) elements")
      free.append(UInt16(slots.count))
      slots.append(Slot(uses: firstUse))
    }
    let at = Int(free.removeLast())
    slots[at].isUsed = true
    slots[at].element = consume element
    return number(of: at)
  }

  private func number(of at: Int) -> UInt64 { slots[at].uses << 16 | UInt64(at) }

  @inline(__always)
  private func position(_ number: UInt64) -> Int? {
    let at = Int(number & 0xFFFF)
    return at < slots.count && slots[at].uses == number >> 16 && slots[at].isUsed ? at : nil
  }

  /// If the element has been removed, reads return `nil` and modifications have no effect.
  ///
  /// A read copies the whole element, even to get one property. Code that runs for each request
  /// therefore calls `mutating` methods, which work in place.
  subscript(number: UInt64) -> Element? {
    get { if let at = position(number) { slots[at].element } else { nil } }
    @inline(__always) _modify {
      if let at = position(number) {
        yield &slots[at].element
      } else {
        var nothing: Element?
        yield &nothing
      }
    }
  }

  @discardableResult
  mutating func remove(_ number: UInt64) -> Element? {
    guard let at = release(number) else { return nil }
    return slots[at].element.take()
  }

  /// Like `remove`, but destroys the element in place.
  mutating func discard(_ number: UInt64) {
    if let at = release(number) { slots[at].element = nil }
  }

  @inline(__always)
  private mutating func release(_ number: UInt64) -> Int? {
    guard let at = position(number) else { return nil }
    slots[at].isUsed = false
    slots[at].uses = (slots[at].uses + 1) & Self.usesMask
    free.append(UInt16(at))
    return at
  }

  /// The IDs of all elements in the table, in storage order.
  var numbers: [UInt64] {
    guard !isEmpty else { return [] }
    return slots.indices.compactMap { slots[$0].isUsed ? number(of: $0) : nil }
  }
}

/// Identifies a transfer of records, so that the sender can match the acknowledgement to it. The
/// highest byte of the encoded ID holds the purpose, and the remaining bytes hold a number.
enum Transfer: Sendable {
  /// Read repair.
  case read(operation: UInt64)
  case hint(UInt64)
  case round(UInt64)
  case scrub(UInt64)

  static var numberMask: UInt64 { 1 << 56 - 1 }

  var number: UInt64 {
    switch self {
    case .read(let number): 1 << 56 | number
    case .hint(let number): 2 << 56 | number
    case .round(let number): 3 << 56 | number
    case .scrub(let number): 4 << 56 | number
    }
  }

  /// Whether this transfer is a read repair, for which a client's read is waiting.
  static func isAwaited(_ number: UInt64) -> Bool {
    if case .read? = Transfer(number) { true } else { false }
  }

  init?(_ number: UInt64) {
    let rest = number & Self.numberMask
    switch number >> 56 {
    case 1: self = .read(operation: rest)
    case 2: self = .hint(rest)
    case 3: self = .round(rest)
    case 4: self = .scrub(rest)
    default: return nil
    }
  }
}
