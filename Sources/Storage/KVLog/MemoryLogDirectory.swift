package import KVBase

/// A fault that can be injected into a `MemoryDirectory`.
package enum MemoryLogFault: Sendable, Hashable {
  /// The next write fails after writing this many bytes. For tests: the simulator injects failed
  /// syncs instead.
  case failedWrite(afterBytes: Int)
  /// The next file sync fails. Its data never becomes durable unless it is written again, even if
  /// later syncs succeed. Linux behaves this way (fsync-gate, 2018).
  case failedSync
  /// The power fails after this many more operations (writes, syncs and directory changes), and
  /// every later operation throws. `MemoryLog.crash` then returns the data that survived.
  case powerCut(afterOperations: Int)
  /// From now on, file syncs report success but do nothing.
  case syncsDoNothing
  /// From now on, directory syncs report success but do nothing.
  case directorySyncsDoNothing
}

final class MemoryLogFaults: Sendable {
  private let pending = Locked<[MemoryLogFault]>([])

  func inject(_ fault: MemoryLogFault) { pending.withLock { $0.append(fault) } }

  /// Called before every write, sync and directory change. Throws if a simulated power cut has
  /// occurred.
  func checkPower() throws(StorageError) {
    let hasPower = pending.withLock { pending in
      for (i, fault) in pending.enumerated() {
        guard case .powerCut(let left) = fault else { continue }
        if left == 0 { return false }
        pending[i] = .powerCut(afterOperations: left - 1)
      }
      return true
    }
    if !hasPower { throw .io("simulated power failure") }
  }

  func consumeFailedWrite() -> Int? {
    pending.withLock { pending in
      for (i, fault) in pending.enumerated() {
        if case .failedWrite(let count) = fault {
          pending.remove(at: i)
          return count
        }
      }
      return nil
    }
  }

  func consumeFailedSync() -> Bool {
    pending.withLock { pending in
      guard let i = pending.firstIndex(of: .failedSync) else { return false }
      pending.remove(at: i)
      return true
    }
  }

  func contains(_ fault: MemoryLogFault) -> Bool { pending.withLock { $0.contains(fault) } }
}

/// Which part of the unsynced data survives a power loss.
enum MemorySurvival {
  case nothing
  /// A prefix of the bytes written.
  case prefix
  /// An arbitrary subset of the sectors, regardless of write order.
  case sectors
  case everything
}

/// An in-memory file that tracks unsynced writes, so that a simulated crash can drop them.
package final class MemoryFile: SegmentFile {
  private struct Change: Sendable {
    var range: Range<Int>
    /// The overwritten bytes. Shorter than `range` if the write extended past the stored bytes.
    var old: [UInt8]
  }

  private struct State: Sendable {
    var size: Int
    /// The file's contents. Trailing zeros up to `size` may be omitted.
    var bytes: [UInt8]
    var unsynced: [Change] = []
    /// Writes whose sync failed. They are visible in the simulated page cache but never reach the
    /// disk.
    var lost: [Change] = []
  }

  private let state: Locked<State>
  private let faults: MemoryLogFaults

  init(size: Int, bytes: [UInt8] = [], faults: MemoryLogFaults) {
    state = Locked(State(size: size, bytes: bytes))
    self.faults = faults
  }

  package var size: Int { state.withLock { $0.size } }

  package func read(at offset: Int, count: Int) throws(StorageError) -> Bytes {
    try state.withLock { (state) throws(StorageError) -> Bytes in
      guard offset >= 0, count >= 0, offset + count <= state.size else {
        throw .io("read out of bounds: \(count) bytes at offset \(offset), file size \(state.size)")
      }
      var bytes = Array(state.bytes[min(offset, state.bytes.count)...].prefix(count))
      // Unoptimized code appends an array at once, but a `repeatElement` byte by byte.
      bytes += [UInt8](repeating: 0, count: count - bytes.count)
      return Bytes(bytes)
    }
  }

  package func write(_ bytes: [UInt8], at offset: Int) throws(StorageError) {
    try faults.checkPower()
    guard let count = faults.consumeFailedWrite() else {
      state.withLock { Self.write(bytes[...], at: offset, &$0) }
      return
    }
    state.withLock { Self.write(bytes.prefix(count), at: offset, &$0) }
    throw .io("write at offset \(offset): input/output error")
  }

  private static func write(_ bytes: ArraySlice<UInt8>, at offset: Int, _ state: inout State) {
    let end = offset + bytes.count
    let old = Array(state.bytes[min(offset, state.bytes.count)..<min(end, state.bytes.count)])
    state.unsynced.append(Change(range: offset..<end, old: old))
    put(bytes, at: offset, &state.bytes)
    state.size = max(state.size, end)
  }

  private static func put(_ bytes: ArraySlice<UInt8>, at offset: Int, _ target: inout [UInt8]) {
    if offset > target.count {
      target += [UInt8](repeating: 0, count: offset - target.count)
    }
    let end = min(offset + bytes.count, target.count)
    target.replaceSubrange(offset..<end, with: bytes)
  }

  package func sync() throws(StorageError) {
    try faults.checkPower()
    let fails = faults.consumeFailedSync()
    if faults.contains(.syncsDoNothing) { return }
    state.withLock { state in
      if fails {
        state.lost += state.unsynced
      } else {
        state.lost.removeAll { lost in
          state.unsynced.contains {
            $0.range.lowerBound <= lost.range.lowerBound
              && $0.range.upperBound >= lost.range.upperBound
          }
        }
      }
      state.unsynced.removeAll(keepingCapacity: true)
    }
    if fails { throw .io("sync: input/output error") }
  }

  /// Returns the file as it would be on disk after a power loss.
  func afterPowerLoss(
    _ survival: MemorySurvival, _ random: inout SeededRandom, faults: MemoryLogFaults
  ) -> MemoryFile {
    let (now, durable, ranges, size) = state.withLock { state in
      var durable = state.bytes
      for change in state.unsynced.reversed() { Self.undo(change, &durable) }
      for change in state.lost.reversed() { Self.undo(change, &durable) }
      return (state.bytes, durable, state.unsynced.map(\.range), state.size)
    }
    var image = durable
    switch survival {
    case .nothing: break
    case .everything:
      for range in ranges { Self.put(Self.slice(now, range), at: range.lowerBound, &image) }
    case .prefix:
      let total = ranges.reduce(0) { $0 + $1.count }
      var left = Int(random.below(UInt64(total + 1)))
      for range in ranges {
        let kept = range.lowerBound..<range.lowerBound + min(left, range.count)
        Self.put(Self.slice(now, kept), at: kept.lowerBound, &image)
        left -= kept.count
      }
    case .sectors:
      for range in ranges {
        var start = range.lowerBound
        while start < range.upperBound {
          let end = min((start / 512 + 1) * 512, range.upperBound)
          if random.chance(1, in: 2) {
            Self.put(Self.slice(now, start..<end), at: start, &image)
          }
          start = end
        }
      }
    }
    return MemoryFile(size: size, bytes: image, faults: faults)
  }

  private static func slice(_ bytes: [UInt8], _ range: Range<Int>) -> ArraySlice<UInt8> {
    bytes[min(range.lowerBound, bytes.count)..<min(range.upperBound, bytes.count)]
  }

  private static func undo(_ change: Change, _ bytes: inout [UInt8]) {
    for (i, offset) in change.range.enumerated() where offset < bytes.count {
      bytes[offset] = i < change.old.count ? change.old[i] : 0
    }
  }

  /// Simulates disk corruption by permanently changing one byte.
  func flip(_ mask: UInt8, at offset: Int) {
    state.withLock { state in
      Self.put(
        [Self.slice(state.bytes, offset..<offset + 1).first.map { $0 ^ mask } ?? mask],
        at: offset, &state.bytes)
    }
  }
}

/// An in-memory directory that can lose unsynced data and unsynced directory entries.
package final class MemoryDirectory: SegmentDirectory {
  private struct State: Sendable {
    /// The versions of the directory's entries: one element for the state at the last sync, and one
    /// more for each change since. The last element is the current state.
    var steps: [[String: MemoryFile]] = [[:]]
    var now: [String: MemoryFile] { steps[steps.count - 1] }
  }

  private let state: Locked<State>
  let faults: MemoryLogFaults
  package var path: String { "memory" }

  package convenience init() { self.init([:], MemoryLogFaults()) }

  private init(_ files: [String: MemoryFile], _ faults: MemoryLogFaults) {
    state = Locked(State(steps: [files]))
    self.faults = faults
  }

  /// Creates a directory that contains these files, all fully durable.
  package convenience init(files: [String: [UInt8]]) {
    let faults = MemoryLogFaults()
    self.init(
      files.mapValues { MemoryFile(size: $0.count, bytes: $0, faults: faults) }, faults)
  }

  /// Returns the current contents of every file, including unsynced writes.
  package func contents() throws(StorageError) -> [String: [UInt8]] {
    var contents: [String: [UInt8]] = [:]
    for name in try list() {
      let file = try open(name)
      contents[name] = try file.read(at: 0, count: file.size).array
    }
    return contents
  }

  package func inject(_ fault: MemoryLogFault) { faults.inject(fault) }

  package func list() throws(StorageError) -> [String] {
    state.withLock { $0.now.keys.sorted() }
  }

  package func open(_ name: String) throws(StorageError) -> MemoryFile {
    guard let file = state.withLock({ $0.now[name] }) else {
      throw .io("cannot open \(name): no such file")
    }
    return file
  }

  package func create(_ name: String, size: Int) throws(StorageError) -> MemoryFile {
    let file = MemoryFile(size: size, faults: faults)
    try change { $0[name] = file }
    return file
  }

  package func rename(_ name: String, to newName: String) throws(StorageError) {
    let file = try open(name)
    try change {
      $0[name] = nil
      $0[newName] = file
    }
  }

  package func remove(_ name: String) throws(StorageError) {
    _ = try open(name)
    try change { $0[name] = nil }
  }

  private func change(
    _ body: (inout [String: MemoryFile]) -> Void
  ) throws(StorageError) {
    try faults.checkPower()
    state.withLock { state in
      var names = state.now
      body(&names)
      state.steps.append(names)
    }
  }

  package func sync() throws(StorageError) {
    try faults.checkPower()
    if faults.contains(.directorySyncsDoNothing) { return }
    state.withLock { $0.steps.removeFirst($0.steps.count - 1) }
  }

  /// Returns the directory as it would be on disk after a power loss.
  func afterPowerLoss(_ survival: MemorySurvival, _ random: inout SeededRandom) -> MemoryDirectory {
    let steps = state.withLock { $0.steps }
    let names =
      switch survival {
      case .nothing: steps[0]
      case .everything: steps[steps.count - 1]
      case .prefix, .sectors: steps[Int(random.below(UInt64(steps.count)))]
      }
    let faults = MemoryLogFaults()
    var files: [String: MemoryFile] = [:]
    for name in names.keys.sorted() {
      files[name] = names[name]?.afterPowerLoss(survival, &random, faults: faults)
    }
    return MemoryDirectory(files, faults)
  }
}
