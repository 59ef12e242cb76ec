internal import KVBase

/// A collector's response to an export, as the OTLP/HTTP specification defines it.
struct ExportResult {
  /// `nil` if the collector accepted every span. It never includes the URL, which may contain a
  /// password.
  private(set) var problem: String?
  /// The number of spans that the collector has rejected, or `.max` for all.
  private(set) var rejectedSpans = UInt64.max
  /// The time after which the collector asks for the same spans again.
  private(set) var retryAfter: TimeAmount?

  init(problem: String) { self.problem = problem }

  init(status: Int, retryAfterSeconds: Int, body: [UInt8]) {
    guard (200..<300).contains(status) else {
      problem = "HTTP status \(status)"
      guard [429, 502, 503, 504].contains(status), retryAfterSeconds > 0 else { return }
      retryAfter = .seconds(UInt64(min(retryAfterSeconds, 86_400)))
      return
    }
    // The response has one field, `partial_success`, whose first field is `rejected_spans`.
    let partial = Self.field(1, in: body[...])?.bytes ?? []
    rejectedSpans = Self.field(1, in: partial)?.number ?? 0
    guard rejectedSpans > 0 else { return }
    let reason = String(decoding: Self.field(2, in: partial)?.bytes ?? [], as: UTF8.self)
    problem = "the collector rejected \(rejectedSpans) spans (\(reason.prefix(200)))"
  }

  /// Finds a varint or a length-delimited field in a protobuf message, which may be truncated.
  private static func field(_ number: UInt64, in message: ArraySlice<UInt8>)
    -> (number: UInt64, bytes: ArraySlice<UInt8>)?
  {
    var rest = message
    while let tag = varint(&rest), tag & 7 == 0 || tag & 7 == 2, let value = varint(&rest) {
      let bytes = rest.prefix(tag & 7 == 2 ? Int(clamping: value) : 0)
      if tag >> 3 == number { return (value, bytes) }
      rest = rest.dropFirst(bytes.count)
    }
    return nil
  }

  private static func varint(_ bytes: inout ArraySlice<UInt8>) -> UInt64? {
    var value = UInt64(0)
    var shift = 0
    while let byte = bytes.popFirst() {
      value |= UInt64(byte & 0x7F) << shift
      if byte < 0x80 { return value }
      shift += 7
    }
    return nil
  }
}
