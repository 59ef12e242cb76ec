package import KVBase
internal import KVCommand

/// The remains of a purged saga whose caller chose its ID. They keep the ID from starting another
/// saga, and tell the caller the outcome. See Sources/Algorithms/KVSaga/README.md.
package struct SagaReceipt: Hashable, Sendable {
  /// The part of a receipt that an `EndedSaga` needs in addition to its own fields.
  struct Details: Hashable, Sendable {
    var outcome: SagaRecord.Outcome
    /// See `SagaRecord.portableDigest`.
    var portableDigest: UInt64
    /// The start of the first step's key. Reading the receipt needs the permission to read it.
    var keyspace: KeyspaceID
    var key: Bytes
  }

  private static let format: UInt8 = 1

  package private(set) var saga: EndedSaga
  private var details: Details

  /// Returns `nil` for a generated ID, which needs no receipt.
  package init?(_ saga: EndedSaga) {
    guard let details: Details = saga.details else { return nil }
    self.saga = saga
    self.details = details
  }

  /// Encoding: u8 format version, u8 outcome, u64 creation time, u64 end time, u64 index of the
  /// first run, u64 digest, u64 portable digest, u32 keyspace, key. The row's key is the ID.
  package var encoded: Bytes {
    var writer = ByteWriter(capacity: 46 + details.key.count)
    writer.append(Self.format)
    writer.append(details.outcome.rawValue)
    writer.append(saga.id.createdMilliseconds)
    writer.append(saga.milliseconds)
    writer.append(saga.first.rawValue)
    writer.append(saga.digest)
    writer.append(details.portableDigest)
    writer.append(details.keyspace.rawValue)
    writer.append(raw: details.key)
    return writer.take()
  }

  package init(of name: Bytes, decoding bytes: Bytes) throws(WireError) {
    var reader = ByteReader(bytes)
    let format: UInt8 = try reader.read()
    guard format == Self.format else {
      throw .unknownValue(what: "saga receipt format version", value: UInt64(format))
    }
    let outcome: SagaRecord.Outcome = try reader.readCase(what: "saga outcome")
    let id = SagaID(createdMilliseconds: try reader.read(), name: name)
    let ended: UInt64 = try reader.read()
    let first = LogIndex(try reader.read(UInt64.self))
    saga = EndedSaga(id: id, digest: try reader.read(), milliseconds: ended, first: first)
    saga.isResolved = outcome == .resolved
    details = Details(
      outcome: outcome, portableDigest: try reader.read(),
      keyspace: KeyspaceID(try reader.read(UInt32.self)), key: reader.readRest())
    guard (1...Limits.sagaIDBytes).contains(name.count),
      details.key.count <= SagaLimits.receiptKeyBytes
    else { throw .invalid("saga receipt: the length of its ID or its key is out of range") }
  }

  /// Gives the saga other keyspace IDs. A repeated request still matches.
  package mutating func move(to successor: (KeyspaceID) -> KeyspaceID) {
    saga.digest = details.portableDigest
    details.keyspace = successor(details.keyspace)
  }

  /// The record that a get returns. Its only step stands for the saga's steps in the check of the
  /// reader's permissions.
  package func record(in group: GroupID) -> SagaRecord {
    var step = SagaOperation(details.keyspace, details.key, .put(value: Bytes()), role: .pivot)
    step.name = "purged"
    var record = SagaRecord(
      saga.id, digest: saga.digest, [step], run: SagaRun(coordinator: group, index: saga.first),
      milliseconds: min(saga.id.createdMilliseconds, saga.milliseconds))
    record.runs = 0
    record.state = .ended(details.outcome)
    record.endedMilliseconds = saga.milliseconds
    return record
  }
}

extension SagaReceipt.Details {
  /// Returns `nil` if the saga needs no receipt.
  init?(_ record: SagaRecord) {
    guard let outcome: SagaRecord.Outcome = record.outcome,
      !record.id.isGenerated(for: record.title)
    else { return nil }
    let first: SagaOperation = record.operations.first { !$0.isSignal } ?? record.operations[0]
    self.init(
      outcome: outcome,
      portableDigest: SagaRecord.portableDigest(title: record.title, record.operations),
      keyspace: first.keyspace,
      key: first.key[0..<min(first.key.count, SagaLimits.receiptKeyBytes)].detached())
  }
}

extension SagaRecord {
  /// Whether this record stands for a `SagaReceipt`.
  package var isPurged: Bool { runs == 0 }

  /// Like `movedDigest`, but it also omits the keyspace IDs. A restore changes those, and a receipt
  /// has no steps from which to compute a new digest.
  static func portableDigest(title: String, _ steps: [SagaOperation]) -> UInt64 {
    var steps: [SagaOperation] = steps
    for at in steps.indices { steps[at].keyspace = .system }
    return movedDigest(title: title, steps)
  }
}
