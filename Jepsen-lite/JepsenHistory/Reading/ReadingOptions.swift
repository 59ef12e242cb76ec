/// The file format of a recorded history.
package enum HistoryFormat: String, Sendable, CaseIterable {
  /// kvstore's operations or Jepsen's events, as one JSON object per line or as an array.
  case json
  /// Jepsen's format: a sequence of EDN maps, optionally enclosed in a vector.
  case edn
}

/// How to interpret a failed compare-and-set. Tools that record histories differ on this.
package enum FailedCas: String, Sendable, CaseIterable {
  /// The cas found a value other than the expected one, which is an observation of the register.
  case observed
  /// The cas did not take effect, and nothing else is known.
  case ignored
}

/// Settings that a reader cannot infer from the input.
package struct ReadingOptions: Sendable {
  /// If `nil`, the format is detected from the first bytes.
  package var format: HistoryFormat?
  /// If `nil`, the default depends on the format. kvstore's operations default to `observed`,
  /// because a cas that did not run is marked by an `error` field. Jepsen's events default to
  /// `ignored`, like Jepsen's own checkers.
  package var failedCas: FailedCas?
  /// Whether the value of every Jepsen event is a `[key value]` vector.
  package var isIndependent = false
  /// The encoding of a file without a byte-order mark. The default is UTF-8.
  package var encoding: String?
  package var limits = ReadingLimits()

  package init() {}
}

/// Limits on the input. A history that exceeds a limit is rejected with an error that names the
/// limit.
package struct ReadingLimits: Sendable {
  /// Maximum size in bytes of one JSON object, or of the buffered part of an incomplete EDN map.
  package var operationBytes = 64 << 20
  /// Maximum nesting depth of brackets.
  package var depth = 64
  package var operations = 50_000_000

  package init() {}
}

/// A parse error in a history, with its location.
package struct HistoryProblem: Error, Hashable, Sendable, CustomStringConvertible {
  /// Line number, counted from 1; 0 if the input could not be read.
  package var line: Int
  /// Byte offset in the line, counted from 1; `nil` if the error concerns the whole line.
  package var column: Int?
  /// The error message, without a trailing period.
  package var text: String

  package init(line: Int, column: Int? = nil, text: String) {
    self.line = line
    self.column = column
    self.text = text
  }

  package var description: String {
    let position = column.map { "line \(line), column \($0)" } ?? "line \(line)"
    return "\(position): \(text)"
  }
}

/// A parsed history.
package struct RecordedHistory: Sendable {
  package var format: HistoryFormat
  /// The form of the file as a noun phrase, such as `JSON lines`.
  package var layout: String
  package var operations: [HistoryOperation]
  /// The place in the file of each operation.
  package var positions: [FilePosition] = []
  package var bytes = 0
  /// Whether the file consists of Jepsen's events.
  package var hasEvents = false
  /// If false, the starts and ends of the operations only give the order of the events.
  package var hasTimes = true
  /// Whether a read was invoked with a collection, and returned something else.
  package var hasReadArguments = false
  /// The operations that `ReadingOptions.isIndependent` would yield. Empty if that option is set,
  /// or if the values are not all `[key value]` pairs.
  package var independentOperations: [HistoryOperation] = []
  /// Number of skipped nemesis events.
  package var skippedEvents = 0
  /// The names of the processes that have a name in the file, by their assigned numbers.
  package var processNames: [Int: String] = [:]
  /// Printable descriptions of the ignored input that could change the verdict.
  package var warnings: [String] = []
}

/// A parse error at an offset in the buffer. The reader converts the offset to a line and a column.
struct ByteProblem: Error {
  var at: Int
  var text: String
}
