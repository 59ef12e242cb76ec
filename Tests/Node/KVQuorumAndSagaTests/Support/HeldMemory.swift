@testable import KVBase

/// Measures the heap memory that a value retains, by reflection instead of the counters of the code
/// under test. Each buffer counts once and with its full capacity, however many slices refer to it.
struct HeldMemory {
  private(set) var bytes = 0
  private var seen: Set<UInt> = []

  static func of(_ values: Any...) -> Int {
    var memory = HeldMemory()
    for value in values { memory.add(value) }
    return memory.bytes
  }

  private mutating func add(_ value: Any) {
    // A slice retains its whole buffer.
    if let run = value as? Bytes {
      note(run.storage.buffer)
      return
    }
    if let holder = value as? any HeapHolder {
      guard note(holder.buffer), !holder.isFlat else { return }
    }
    for child in Mirror(reflecting: value).children { add(child.value) }
  }

  /// Counts the buffer. Returns false if it is nil or was already counted.
  @discardableResult
  private mutating func note(_ buffer: HeapBuffer?) -> Bool {
    guard let buffer, seen.insert(buffer.address).inserted else { return false }
    bytes += buffer.bytes
    return true
  }
}

private struct HeapBuffer {
  var address: UInt
  var bytes: Int
}

/// A collection that keeps its elements on the heap.
private protocol HeapHolder {
  /// The storage, or `nil` if the collection has none.
  var buffer: HeapBuffer? { get }
  /// Whether the elements retain no heap memory of their own.
  var isFlat: Bool { get }
}

extension Array: HeapHolder {
  fileprivate var isFlat: Bool { Element.self is any BinaryInteger.Type }

  fileprivate var buffer: HeapBuffer? {
    guard capacity > 0 else { return nil }
    let address = unsafe withUnsafeBufferPointer { UInt(bitPattern: $0.baseAddress) }
    return HeapBuffer(address: address, bytes: capacity * MemoryLayout<Element>.stride)
  }
}
