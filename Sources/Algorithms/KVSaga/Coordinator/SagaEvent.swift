internal import KVBase

/// Something that has happened to a saga, for people.
package struct SagaEvent: Hashable, Sendable {
  package enum Kind: UInt8, Sendable {
    /// The step has taken effect.
    case done = 1
    /// It was refused, and everything before it is undone.
    case refused = 2
    /// Another saga had its record: this one is undone, and begins anew.
    case died = 3
    case timedOut = 4
    /// A person has given the saga up.
    case aborted = 5
    case undone = 6
    /// It was refused where that may not be: a person has to decide.
    case stuck = 7
    /// It was refused, and is tried again.
    case retried = 8
    /// A person has had it tried once more.
    case ordered = 9
    /// A person has left it out, or has let it stand.
    case skipped = 10
    /// A person has ended the saga as it is.
    case resolved = 11
    /// Another run has begun.
    case begunAnew = 12
  }

  package var kind: Kind
  package var step: Int
  /// Log time of the home; 0: that of the present entry.
  package var milliseconds: UInt64 = 0

  init(_ kind: Kind, step: Int) {
    self.kind = kind
    self.step = step
  }

  /// u8 kind, u8 step, u64 milliseconds.
  func encode(into writer: inout ByteWriter) {
    writer.append(kind.rawValue)
    writer.append(UInt8(step))
    writer.append(milliseconds)
  }

  init(from reader: inout ByteReader) throws(WireError) {
    let raw = try reader.read(UInt8.self)
    guard let kind = Kind(rawValue: raw) else {
      throw .unknownValue(what: "event of a saga", value: UInt64(raw))
    }
    self.kind = kind
    step = try reader.readStepNumber()
    milliseconds = try reader.read(UInt64.self)
  }
}
