/// The operation that the `:f`, `:key` and `:value` fields of a Jepsen event describe.
struct EDNOperation {
  typealias Problem = EDNPairing.Problem
  private typealias Step = (kind: HistoryOperation.Kind, key: String, value: EDNForm)

  /// The key given to all operations if the history has no keys, because it tests a single object.
  static let onlyKey = "x"

  /// The text of a key escapes the text of the keys inside it, so each level can double its size.
  private static let maximumKeyDepth = 4

  var kind: HistoryOperation.Kind
  /// `nil` if the event names no key.
  var key: String?
  var value: HistoryValue?
  var expected: HistoryValue?
  /// Whether `value` was a set.
  var isSet = false
  /// The parts of the event that were ignored.
  var warnings: [String] = []

  init(_ event: EDNEvent, _ options: ReadingOptions, function: String? = nil) throws(Problem) {
    let function = function ?? event.function ?? ""
    var form = event.value
    if let tuple = Self.tuple(form, options) {
      guard tuple.count == 2 else {
        throw Problem(text: "expected a key and a value, [k v], found \(form.text)")
      }
      key = try Self.identifier(tuple[0])
      form = tuple[1]
    } else if options.isIndependent {
      throw Problem(text: "expected a key and a value, [k v], found \(form.text)")
    }
    if function == "txn" {
      let steps = try Self.steps(form)
      if let key, steps.contains(where: { $0.key != key }) {
        warnings.append("ignored the independent key of a :txn, which names its own key")
      }
      if steps.count == 1 {
        // A single step is a plain operation, so that the models for single keys apply too.
        kind = steps[0].kind
        key = steps[0].key
        form = steps[0].value
      } else {
        kind = .txn
        key = ""
        value = try Self.transaction(steps)
      }
    } else {
      kind = try Self.supportedKind(function)
    }
    if let field = event.key {
      let named = try Self.identifier(field)
      if let key, key != named { warnings.append("ignored :key, because :value names another key") }
      key = key ?? named
    }
    if case .set = form.untagged { isSet = true }
    try readValues(form)
  }

  private static func supportedKind(_ function: String) throws(Problem) -> HistoryOperation.Kind {
    guard let known = kind(function) else {
      throw Problem(
        text: "unsupported operation :\(function) in field :f; expected :read, :write, :cas,"
          + " :delete, :add, :append, :transfer, :generate, :acquire, :release, or :txn")
    }
    return known
  }

  private mutating func readValues(_ form: EDNForm) throws(Problem) {
    switch kind {
    case .cas:
      guard let values = form.elements, values.count == 2 else {
        throw Problem(text: "expected the two values of a cas, [old new], found \(form.text)")
      }
      expected = try Self.value(values[0])
      value = try Self.value(values[1])
    case .transfer:
      value = try Self.transfer(form)
      guard case .map(let pairs) = form.untagged else { return }
      for pair in pairs where !["from", "to", "amount"].contains(pair.key.name) {
        warnings.append("ignored the field \(pair.key.text) of a transfer")
      }
    case .delete, .acquire, .release:
      if !form.isNone { warnings.append("ignored the :value of an invoked :\(kind.rawValue)") }
    case .txn: break
    default: value = try Self.value(form)
    }
  }

  static func kind(_ function: String) -> HistoryOperation.Kind? {
    switch function {
    case "read", "r", "get": .read
    case "write", "w", "put": .write
    case "scan", "push", "pop": nil
    default: HistoryOperation.Kind(rawValue: function)
    }
  }

  private static func tuple(_ form: EDNForm, _ options: ReadingOptions) -> [EDNForm]? {
    if case .tagged(let tag, _) = form,
      ["jepsen.independent.Tuple", "clojure.lang.MapEntry"].contains(tag)
    {
      return form.elements ?? []
    }
    return options.isIndependent ? form.elements : nil
  }

  /// Converts a key, a map key or a process name to text. A collection becomes its JSON.
  ///
  /// - Parameter keyDepth: The number of keys that enclose `form`.
  static func identifier(_ form: EDNForm, keyDepth: Int = 0) throws(Problem) -> String {
    guard keyDepth < maximumKeyDepth else {
      throw Problem(text: "map keys are nested more than \(maximumKeyDepth) levels deep")
    }
    if let name = form.name { return name }
    if case .otherNumber(let text) = form.untagged { return text }
    return try value(form, keyDepth: keyDepth + 1).map { $0.text ?? $0.json } ?? "nil"
  }

  /// Parses the steps of a transaction, such as `[[:r k nil] [:append k 1]]`. A read may omit its
  /// value.
  private static func steps(_ form: EDNForm) throws(Problem) -> [Step] {
    guard let parts = form.elements else {
      throw Problem(text: "expected the operations of a :txn, found \(form.text)")
    }
    var steps: [Step] = []
    for part in parts {
      guard let words = part.elements, let kind = words.first?.name.flatMap(kind),
        words.count == 3 || words.count == 2 && kind == .read,
        kind == .read || kind == .append || kind == .write
      else {
        throw Problem(
          text: "unsupported :txn \(form.text): a transaction must consist of :r, :w and :append"
            + " operations, as in [[:r 5 nil] [:append 5 1]]")
      }
      steps.append((kind, try identifier(words[1]), words.count == 3 ? words[2] : .none))
    }
    return steps
  }

  private static func transaction(_ steps: [Step]) throws(Problem) -> HistoryValue {
    var parts: [HistoryValue] = []
    for step in steps {
      let name: HistoryValue = step.kind == .read ? "r" : step.kind == .write ? "w" : "append"
      parts.append(.list([name, .text(step.key)] + (try value(step.value).map { [$0] } ?? [])))
    }
    return .list(parts)
  }

  private static func transfer(_ form: EDNForm) throws(Problem) -> HistoryValue {
    guard case .map(let pairs) = form.untagged else {
      throw Problem(text: "expected a map with :from, :to and :amount, found \(form.text)")
    }
    func part(_ name: String) throws(Problem) -> HistoryValue.Field {
      guard let found = pairs.first(where: { $0.key.name == name }),
        let value = try value(found.value)
      else { throw Problem(text: "a transfer lacks :\(name)") }
      return HistoryValue.Field(name, value)
    }
    var from = try part("from")
    var to = try part("to")
    // Convert numeric accounts to strings, to match the account names in the maps that reads
    // return.
    if let number = from.value.integer { from.value = .text(String(number)) }
    if let number = to.value.integer { to.value = .text(String(number)) }
    return .map([try part("amount"), from, to])
  }

  /// Converts a form to a history value. EDN `nil` becomes `nil`, or the string "nil" inside a
  /// collection. Sets and maps are sorted, so that their order in the file does not matter.
  static func value(_ form: EDNForm, keyDepth: Int = 0) throws(Problem) -> HistoryValue? {
    switch form.untagged {
    case .none: return nil
    case .boolean(let value): return .text(String(value))
    case .integer(let number): return .integer(number)
    case .string(let text), .keyword(let text), .symbol(let text): return .text(text)
    case .otherNumber(let text):
      throw Problem(text: "unsupported number \(text): numbers must be 64-bit integers")
    case .sequence(let forms), .set(let forms):
      var elements: [HistoryValue] = []
      elements.reserveCapacity(forms.count)
      for form in forms { elements.append(try value(form, keyDepth: keyDepth) ?? .text("nil")) }
      guard case .set = form.untagged else { return .list(elements) }
      let keys = elements.map(SortKey.init)
      return .list(keys.indices.sorted { keys[$0] < keys[$1] }.map { elements[$0] })
    case .map(let pairs):
      var fields: [HistoryValue.Field] = []
      for pair in pairs {
        let name = try identifier(pair.key, keyDepth: keyDepth)
        fields.append(
          HistoryValue.Field(name, try value(pair.value, keyDepth: keyDepth) ?? .text("nil")))
      }
      guard let sorted = HistoryValue.sorted(fields) else {
        throw Problem(text: "duplicate key in map \(form.text)")
      }
      return .map(sorted)
    case .tagged: return nil
    }
  }

  /// Orders the elements of a set: integers, then strings, then collections. The key is computed
  /// once per element, because a sort can compare one large element with all others.
  private enum SortKey: Comparable {
    case integer(Int64)
    case text(ExactText)
    case collection(json: ExactText)

    init(_ value: HistoryValue) {
      switch value {
      case .integer(let number): self = .integer(number)
      case .text(let text): self = .text(ExactText(text))
      case .list, .map: self = .collection(json: ExactText(value.json))
      }
    }
  }
}
