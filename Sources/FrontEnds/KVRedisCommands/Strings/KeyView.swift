package import KVBase
package import KVCommand
package import KVRESP

/// The state of some strings, and the changes that commands have made to it.
package struct KeyView: EvaluatedKeys, Sendable {
  package struct Entry: Hashable, Sendable {
    package var value: Bytes
    /// The remaining time to live, or `nil` if the key does not expire.
    package var remainingMilliseconds: UInt64?
    /// The time of an absolute deadline, in milliseconds since 1970.
    var expiryMilliseconds: UInt64?
    /// `nil` for a string. Otherwise the value is a `CollectionHead`.
    var kind: CollectionHead.Kind?

    package init(value: Bytes, remainingMilliseconds: UInt64? = nil) {
      self.value = value
      self.remainingMilliseconds = remainingMilliseconds
    }

    package init(_ record: Record, at now: GroupTime) {
      value = record.value
      guard record.deadline != 0 else { return }
      // A key with a saga's write intent can outlive its deadline.
      remainingMilliseconds = max(1, record.deadline.remainingMilliseconds(at: now))
      expiryMilliseconds = record.deadline.wallMilliseconds
    }
  }

  package enum Write: Hashable, Sendable {
    /// The lifetime is `keep`, `permanent`, `timeToLive` or `until`.
    case put(Bytes, value: Bytes, lifetime: Lifetime)
    case delete(Bytes)
  }

  /// The net change of each key, in the order of the keys' first changes.
  package private(set) var writes: [Write] = []
  /// The size of the values in `writes`.
  package private(set) var writtenBytes = 0
  let wallMilliseconds: UInt64
  private var entries: [Bytes: Entry] = [:]
  private var writeIndexes: [Bytes: Int] = [:]

  /// Creates a view in which all keys are absent. `EXPIRETIME` uses the wall clock.
  package init(wallMilliseconds: UInt64) { self.wallMilliseconds = wallMilliseconds }

  /// Sets the stored state of a key. Call it before evaluating a command that reads the key.
  package mutating func load(_ key: Bytes, _ entry: Entry?) { entries[key] = entry }

  /// Runs a command and returns its reply. A command that fails changes nothing.
  package mutating func evaluate(_ command: DataCommand) -> RESPValue {
    do { return try Evaluator.run(command, on: &self) } catch { return error.reply }
  }

  func entry(_ key: Bytes) -> Entry? { entries[key] }
  func duplicate(_ entry: Entry) -> Entry { entry }

  mutating func put(_ key: Bytes, _ new: Entry, expiry: Expiry, isAddition _: Bool) {
    let value = new.value
    var entry = Entry(value: value)
    var lifetime = Lifetime.permanent
    switch expiry {
    case .elapsed:
      entries[key] = nil
      return record(.delete(key), of: key)
    case .permanent: break
    case .after(let milliseconds):
      entry.remainingMilliseconds = milliseconds
      lifetime = .timeToLive(milliseconds: milliseconds)
    case .at(let time):
      entry.remainingMilliseconds = max(1, time - min(time, wallMilliseconds))
      entry.expiryMilliseconds = time
      lifetime = .until(wallMilliseconds: time)
    case .keep:
      entry.remainingMilliseconds = entries[key]?.remainingMilliseconds
      entry.expiryMilliseconds = entries[key]?.expiryMilliseconds
      // This write replaces any earlier one, so it must include that write's effect on the expiry.
      switch writeIndexes[key].map({ writes[$0] }) {
      case nil: lifetime = .keep
      case .put(_, _, let earlier): lifetime = earlier
      case .delete: break
      }
    }
    entries[key] = entry
    record(.put(key, value: value, lifetime: lifetime), of: key)
  }

  mutating func delete(_ key: Bytes) -> Bool {
    guard entries.removeValue(forKey: key) != nil else { return false }
    record(.delete(key), of: key)
    return true
  }

  private mutating func record(_ write: Write, of key: Bytes) {
    if case .put(_, let value, _) = write { writtenBytes += value.count }
    if let index = writeIndexes[key] {
      if case .put(_, let value, _) = writes[index] { writtenBytes -= value.count }
      writes[index] = write
    } else {
      writeIndexes[key] = writes.count
      writes.append(write)
    }
  }
}
