internal import KVBase

/// An event in a saga's history, for display to users.
package struct SagaEvent: Hashable, Sendable {
  package enum Kind: UInt8, Sendable {
    /// The step took effect.
    case done = 1
    /// The step was rejected, so all earlier steps are compensated.
    case refused = 2
    /// The step conflicted with another saga, so this saga is compensated and normally restarts.
    case died = 3
    case timedOut = 4
    /// An operator aborted the saga.
    case aborted = 5
    case undone = 6
    /// A step or compensation that must not fail was rejected. An operator has to intervene.
    case stuck = 7
    /// The step was rejected and is retried automatically.
    case retried = 8
    /// An operator requested a retry.
    case retryRequested = 9
    /// An operator skipped the step or its compensation.
    case skipped = 10
    /// An operator ended the saga in its current state.
    case resolved = 11
    /// The saga restarted from its first step after a conflict.
    case restarted = 12
    /// The step's compensation changed nothing, because the key had been written since.
    case leftInPlace = 13
    /// The step's compensation took the counter beyond the step's bounds.
    case outOfBounds = 14

    /// Whether this is the last event of its step in a run. A step has at most one such event.
    var isFinal: Bool { [.undone, .leftInPlace, .outOfBounds, .skipped].contains(self) }
  }

  package var kind: Kind
  package var step: Int
  /// The timestamp of the coordinator's log entry that caused the event. It is 0 until that entry
  /// has been applied completely.
  package var milliseconds: UInt64 = 0

  init(_ kind: Kind, step: Int) {
    self.kind = kind
    self.step = step
  }

  /// Encoding: u8 kind, u8 step, u64 milliseconds.
  func encode(into writer: inout ByteWriter) {
    writer.append(kind.rawValue)
    writer.append(UInt8(step))
    writer.append(milliseconds)
  }

  init(from reader: inout ByteReader) throws(WireError) {
    let kind: Kind = try reader.readCase(what: "saga event kind")
    self.kind = kind
    step = try reader.readStepNumber()
    milliseconds = try reader.read(UInt64.self)
  }
}
