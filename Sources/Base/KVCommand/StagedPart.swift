package import KVBase

/// A part of a write that exceeds one log entry. Replicas store it, and it has no effect until an
/// entry of the same term commits all parts. See Sources/Storage/KVState/LargeWrites/README.md.
package struct StagedPart: Hashable, Sendable {
  /// The payload fills at most this many rows of `Limits.valueBytes`. A larger one fails to decode.
  package static var rows: Int { 2 }
  /// Discards the group's staged parts.
  package static var abort: StagedPart { StagedPart(number: 0, payload: Bytes()) }

  /// Counts from 0. The first part replaces all earlier ones.
  package let number: UInt32
  /// An encoded `Command`.
  package let payload: Bytes

  package init(number: UInt32, payload: Bytes) {
    self.number = number
    self.payload = payload
  }

  /// Encoding: u32 number, payload (u32 length, bytes).
  func encode(into writer: inout ByteWriter) {
    writer.append(number)
    writer.append(sized: payload)
  }

  init(from reader: inout ByteReader) throws(WireError) {
    number = try reader.read()
    payload = try reader.readSized(limit: Self.rows * Limits.valueBytes, what: "staged part")
  }
}

/// The planted faults of large writes.
package enum LargeWriteFault: String, PlantedFault {
  case readBetweenSteps = "a read sees the first steps of a large write"
  case stepCursorLost = "a replica starts a large write again after a crash between two steps"
  case partsOutliveTerm = "staged parts remain after their leader has lost its term"
  case partsBackedUp = "a backup contains staged parts"
  case splitCollectionReclaimed = "a collection loses its pages if its head is in another part"
  case stagedWriteOvertaken = "a Redis job starts before the previous large write is applied"
}
