/// Reads Jepsen's events. Jepsen prints the `[key value]` pairs of independent keys as plain
/// vectors, so the events are also read as such pairs for as long as all of them allow it.
struct EventReader {
  private var pairing: EDNPairing
  private var independent: EDNPairing?

  /// Number of client events seen so far.
  var events: Int { pairing.events }

  init(_ options: ReadingOptions) {
    pairing = EDNPairing(options)
    guard !options.isIndependent else { return }
    var options = options
    options.isIndependent = true
    independent = EDNPairing(options)
  }

  mutating func add(_ pairs: [EDNPair], line: Int) throws(EDNPairing.Problem) {
    let event = try EDNEvent(pairs)
    let before = events
    try pairing.add(event, line: line)
    let isInvocation = events > before && event.type == "invoke"
    if isInvocation, !event.hasUntaggedPair { independent = nil }
    if (try? independent?.add(event, line: line)) == nil { independent = nil }
  }

  mutating func finish(_ format: HistoryFormat, layout: String) -> RecordedHistory {
    var recorded = pairing.finish(format, layout: layout)
    recorded.independentOperations = independent?.finish(format, layout: layout).operations ?? []
    return recorded
  }
}

extension EDNEvent {
  /// Whether the value is a vector of a number or a name and one more element, without a `:key`.
  fileprivate var hasUntaggedPair: Bool {
    guard key == nil, !isTransaction, case .sequence(let parts) = value, parts.count == 2 else {
      return false
    }
    return parts[0].integer != nil || parts[0].name != nil
  }
}
