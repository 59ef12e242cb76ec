@testable import KVBase

/// What a value holds on the heap, found by walking through it: each buffer once, however many
/// parts of it are held, and with all that it has room for. No counter of the code under test is
/// asked.
struct HeldMemory {
  private(set) var bytes = 0
  private var seen: Set<UInt> = []

  static func of(_ values: Any...) -> Int {
    var memory = HeldMemory()
    for value in values { memory.add(value) }
    return memory.bytes
  }

  private mutating func add(_ value: Any) {
    // A run of bytes holds the whole of its buffer.
    if let run = value as? Bytes {
      note(run.storage.buffer)
      return
    }
    if let holder = value as? any HeapHolder {
      guard note(holder.buffer), !holder.isFlat else { return }
    }
    for child in Mirror(reflecting: value).children { add(child.value) }
  }

  /// False where it was counted before, or there is none.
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
  /// `nil`: it is empty.
  var buffer: HeapBuffer? { get }
  /// Its elements hold nothing themselves.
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
