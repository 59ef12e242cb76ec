package import KVBase
internal import KVCommand

/// The stored form of a key's saga state, in this order:
///
/// - u64 `origin`, u64 `base` (log indexes of the key's last write and last replacement)
/// - u32 count of write intents, then for each its `SagaRun`, saga ID and u8 flags (1: shared, 2:
///   lock)
/// - u8 reservation (0: none, 1: the key, 2: one slot), and if there is one the saga's age and ID
/// - u8 flags, then the record that is pending under a lock (flag 1) and the u64 `lifetimeIndex`
///   (flag 2, only from `ClusterVersion.second` on)
extension SagaKey {
  package func encode(into writer: inout ByteWriter) {
    writer.append(origin.rawValue)
    writer.append(base.rawValue)
    writer.append(UInt32(intents.count))
    for intent in intents {
      intent.run.encode(into: &writer)
      intent.saga.encode(into: &writer)
      writer.append(UInt8((intent.isShared ? 1 : 0) | (intent.isLock ? 2 : 0)))
    }
    writer.append(UInt8(reservation.map { $0.isShared ? 2 : 1 } ?? 0))
    if let reservation {
      reservation.age.encode(into: &writer)
      reservation.saga.encode(into: &writer)
    }
    writer.append(UInt8((pending == nil ? 0 : 1) | (lifetimeIndex == .zero ? 0 : 2)))
    if let pending { pending.encode(into: &writer) }
    if lifetimeIndex != .zero { writer.append(lifetimeIndex.rawValue) }
  }

  /// Size in bytes of the value that a saga has written under its lock.
  package var pendingBytes: Int { (pending ?? nil)?.value.count ?? 0 }

  package init(from reader: inout ByteReader) throws(WireError) {
    let origin = LogIndex(try reader.read(UInt64.self))
    let base = LogIndex(try reader.read(UInt64.self))
    let count = try reader.readCount(
      limit: Int(UInt16.max), minimumSize: 23, what: "saga write intents")
    var intents: [WriteIntent] = []
    for _ in 0..<count {
      let run = try SagaRun(from: &reader)
      let saga = try SagaID(from: &reader)
      let flags = try reader.read(UInt8.self)
      guard flags < 4 else { throw .unknownValue(what: "write intent flags", value: UInt64(flags)) }
      intents.append(
        WriteIntent(run: run, saga: saga, isShared: flags & 1 != 0, isLock: flags & 2 != 0))
    }
    var reservation: Reservation?
    let kind = try reader.read(UInt8.self)
    guard kind < 3 else { throw .unknownValue(what: "saga reservation kind", value: UInt64(kind)) }
    if kind > 0 {
      let age = try SagaAge(from: &reader)
      reservation = Reservation(age: age, saga: try SagaID(from: &reader), isShared: kind == 2)
    }
    let flags = try reader.read(UInt8.self)
    guard flags < 4 else { throw .unknownValue(what: "saga key flags", value: UInt64(flags)) }
    let pending: Record?? = flags & 1 != 0 ? .some(try Record?(from: &reader)) : .none
    self.init(intents, reservation, origin: origin, base: base, pending: pending)
    if flags & 2 != 0 { lifetimeIndex = LogIndex(try reader.read(UInt64.self)) }
  }
}

extension Record? {
  /// Encoding: u8 0 for no record. Otherwise u8 1, its u64 version and its length-prefixed value,
  /// or u8 2 with the u64 deadline after the value.
  fileprivate func encode(into writer: inout ByteWriter) {
    writer.append(UInt8(map { $0.deadline == 0 ? 1 : 2 } ?? 0))
    guard let self else { return }
    writer.append(self.version.rawValue)
    writer.append(sized: self.value)
    if self.deadline != 0 { writer.append(self.deadline) }
  }

  fileprivate init(from reader: inout ByteReader) throws(WireError) {
    let kind = try reader.read(UInt8.self)
    guard kind < 3 else { throw .unknownValue(what: "saved record kind", value: UInt64(kind)) }
    guard kind > 0 else {
      self = nil
      return
    }
    let version = LogIndex(try reader.read(UInt64.self))
    let value = try reader.readSized(limit: Limits.valueBytes, what: "value")
    self = Record(version: version, value: value.detached())
    if kind == 2 { self?.deadline = try reader.readDeadline() }
  }
}

/// The stored form of a participant's record of one step, in this order:
///
/// - u8 state, u32 attempt, u8 1 if `isClosed`, or 2 if `hasReleased` as well
/// - u64 `originBefore`, `baseBefore`, `origin` and `base`
/// - the key's record before the step, and the step's result if the state has one
extension SagaRow {
  /// The version that a group needs in order to store the encoded row.
  package static func requiredVersion(of stored: Bytes) -> ClusterVersion {
    var reader = ByteReader(stored)
    if (try? SagaRow(from: &reader))?.before?.deadline.isAbsolute == true { return .sixth }
    if stored.count > 5, stored[5..<6] == Bytes([2]) { return .fifth }
    return stored.hasPrefix(Bytes([7])) ? .fourth : .second
  }

  package func encode(into writer: inout ByteWriter) {
    let result: CommandResult?
    switch state {
    case .applied(let answer):
      writer.append(UInt8(1))
      result = answer
    case .undone(let answer):
      writer.append(UInt8(isOutOfBounds ? 7 : isLeftInPlace ? 6 : 2))
      result = answer
    case .refused(let answer):
      writer.append(UInt8(3))
      result = answer
    case .died:
      writer.append(UInt8(4))
      result = nil
    case .cancelled:
      writer.append(UInt8(5))
      result = nil
    }
    writer.append(attempt)
    writer.append(UInt8(hasReleased ? 2 : isClosed ? 1 : 0))
    for index in [originBefore, baseBefore, origin, base] { writer.append(index.rawValue) }
    before.encode(into: &writer)
    result?.encode(into: &writer)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let kind = try reader.read(UInt8.self)
    self.init(.died, attempt: try reader.read(UInt32.self))
    let end: UInt8 = try reader.read()
    guard end < 3 else { throw .unknownValue(what: "saga step flags", value: UInt64(end)) }
    isClosed = end > 0
    hasReleased = end == 2
    originBefore = LogIndex(try reader.read(UInt64.self))
    baseBefore = LogIndex(try reader.read(UInt64.self))
    origin = LogIndex(try reader.read(UInt64.self))
    base = LogIndex(try reader.read(UInt64.self))
    before = try Record?(from: &reader)
    switch kind {
    case 1: state = .applied(try CommandResult(from: &reader))
    case 2, 6, 7:
      state = .undone(try CommandResult(from: &reader))
      isLeftInPlace = kind == 6
      isOutOfBounds = kind == 7
    case 3: state = .refused(try CommandResult(from: &reader))
    case 4: state = .died
    case 5: state = .cancelled
    default: throw .unknownValue(what: "saga step state", value: UInt64(kind))
    }
  }

  /// Size in bytes of the previous value that is saved for compensation.
  package var savedValueBytes: Int { before?.value.count ?? 0 }
}
