/// The fields of a Jepsen event, in EDN or in JSON.
struct EDNEvent {
  private(set) var type: String?
  private(set) var function: String?
  private(set) var process = EDNForm.none
  let hasProcess: Bool
  private(set) var key: EDNForm?
  private(set) var value = EDNForm.none
  private(set) var time: EDNForm?
  private(set) var index: Int64?
  private(set) var error: EDNForm?
  /// The names of all other fields.
  private(set) var otherFields: [String] = []

  private enum Field: UInt8 { case type, function, process, key, value, time, index, error }

  private static let fields: [String: Field] = [
    "type": .type, "f": .function, "process": .process, "key": .key, "value": .value,
    "time": .time, "index": .index, "error": .error,
  ]

  init(_ pairs: [EDNPair]) throws(EDNPairing.Problem) {
    var seen: UInt8 = 0
    var exception: EDNForm?
    for pair in pairs {
      let name = pair.key.name ?? pair.key.text
      let given = pair.value.isNone ? nil : pair.value
      guard let field = Self.fields[name] else {
        if name == "exception" { exception = given }
        otherFields.append(name)
        continue
      }
      guard seen & (1 << field.rawValue) == 0 else {
        throw EDNPairing.Problem(text: "duplicate field :\(name)")
      }
      seen |= 1 << field.rawValue
      switch field {
      case .type: type = pair.value.name
      case .function: function = pair.value.name
      case .process: process = pair.value
      case .key: key = given
      case .value: value = pair.value
      case .time: time = given
      case .index: index = pair.value.integer
      case .error: error = given
      }
    }
    if error == nil { error = exception }
    hasProcess = seen & (1 << Field.process.rawValue) != 0
  }

  /// Whether the event is a transaction. Elle's histories may omit `:f`.
  var isTransaction: Bool {
    if let function { return function == "txn" }
    return value.elements?.allSatisfy { $0.elements?.first?.name != nil } ?? false
  }

  var isFromNemesis: Bool { process.name?.lowercased() == "nemesis" }

  /// Returns whether the event is a read of the form `[k nil]` although `options.isIndependent` is
  /// off. An ordinary read invocation has no value. So `[k nil]` must be a key-value pair from
  /// `jepsen.independent`, which prints such pairs as plain vectors.
  func readsTuple(_ options: ReadingOptions) -> Bool {
    guard !options.isIndependent, case .sequence(let parts) = value,
      function.flatMap(EDNOperation.kind) == .read
    else { return false }
    return parts.count == 2 && parts[1].isNone
  }
}
