internal import FaultControl
internal import Glibc

/// An in-memory file. Other processes of the same user can open it through `path` as long as this
/// process is running.
final class MemoryFile: Sendable {
  let descriptor: Int32

  init(_ name: String) throws(FaultError) {
    descriptor = unsafe fault_make_memory(name)
    guard descriptor >= 0 else { throw .system("create an in-memory file") }
  }

  deinit { _ = close(descriptor) }

  var path: String { "/proc/\(getpid())/fd/\(descriptor)" }
}

/// The memory-mapped file that the harness shares with the fault library in a node's process.
@safe final class ControlFile: Sendable {
  private let file: MemoryFile
  nonisolated(unsafe) private let words: UnsafeMutablePointer<UInt64>

  init(journalLimit: Int) throws(FaultError) {
    let size = Int(FAULT_CONTROL_SIZE)
    file = try MemoryFile("faults-control")
    guard ftruncate(file.descriptor, off_t(size)) == 0 else { throw .system("resize \(file.path)") }
    let mapped = unsafe mmap(nil, size, PROT_READ | PROT_WRITE, MAP_SHARED, file.descriptor, 0)
    guard let mapped = unsafe mapped, unsafe mapped != MAP_FAILED else {
      throw .system("map \(file.path)")
    }
    unsafe words = mapped.bindMemory(to: UInt64.self, capacity: size / 8)
    self[FAULT_VERSION] = UInt64(FAULT_CONTROL_VERSION)
    self[FAULT_JOURNAL_LIMIT] = UInt64(journalLimit)
    // Write the magic number last, so that a library that sees it also sees the other fields.
    self[FAULT_MAGIC] = UInt64(FAULT_CONTROL_MAGIC)
  }

  deinit { unsafe munmap(words, Int(FAULT_CONTROL_SIZE)) }

  var path: String { file.path }

  subscript(_ word: fault_word) -> UInt64 {
    get { unsafe fault_load(words, Int32(word.rawValue)) }
    set { unsafe fault_store(words, Int32(word.rawValue), newValue) }
  }

  func signed(_ word: fault_word) -> Int64 { Int64(bitPattern: self[word]) }

  func set(_ word: fault_word, signed value: Int64) { self[word] = UInt64(bitPattern: value) }

  /// Sets the path substring that a fault applies to. Call this before enabling the fault.
  func set(_ pattern: fault_pattern, _ text: String) {
    precondition(
      text.utf8.count < FAULT_PATTERN_SIZE,
      "pattern too long: \(text.utf8.count) bytes, maximum \(FAULT_PATTERN_SIZE - 1)")
    let start = Int(FAULT_PATTERNS_OFFSET) + Int(pattern.rawValue) * Int(FAULT_PATTERN_SIZE)
    let bytes = unsafe UnsafeMutableRawPointer(words) + start
    // Write the terminating NUL first, so that no reader runs past the end of a half-written
    // string.
    for (index, byte) in text.utf8.enumerated().reversed() {
      if index == text.utf8.count - 1 {
        unsafe bytes.storeBytes(of: 0, toByteOffset: index + 1, as: UInt8.self)
      }
      unsafe bytes.storeBytes(of: byte, toByteOffset: index, as: UInt8.self)
    }
    if text.isEmpty { unsafe bytes.storeBytes(of: 0, as: UInt8.self) }
  }
}
