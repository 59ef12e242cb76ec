/// Finds unused declarations in the sources: functions that are never called, properties that are
/// never read, cases that are never constructed, types that are never named, and unused parameters.
/// A declaration that only tests use is reported too, unless its comment or that of an enclosing
/// type contains "For tests".
///
/// The rule compares names, because it has no type information. If two types declare the same name,
/// a use of one counts for both. Functions with the same name are distinguished by their labels and
/// their number of arguments.
enum Callers {
  /// Requirements of protocols outside this project, which the language or its library calls.
  private static let calledByTheLibrary: Set<Name> = Set(
    [
      "description", "debugDescription", "errorDescription", "customMirror", "hash", "next",
      "makeIterator",
      "startIndex", "endIndex", "index", "enqueue", "unownedExecutor", "checkIsolated",
      "isIsolatingCurrentContext", "rawValue", "allCases", "main", "callAsFunction", "Element",
      "Index", "distance", "id",
    ].map { Name($0) })

  /// Unused declarations that are kept, by file and name, each with its reason. A test fails if one
  /// of them is in use.
  static let exceptions: [String: [String: String]] = [
    "Sources/Algorithms/KVRaft/RaftCore.swift": [
      "installAbandoned": "the counterpart of `installed` for a `beginInstall` that fails"
    ],
    "Jepsen-lite/JepsenHistory/Guarantees/Guarantees+Staleness.swift": [
      "versionStaleness": "it checks the staleness bounds of reads in ap keyspaces"
    ],
  ]

  static func findings(_ index: CodeIndex) -> [Finding] {
    unexpected(all(index))
  }

  /// Returns the exceptions that are no longer needed.
  static func staleExceptions(_ index: CodeIndex) -> [String] {
    let found = Set(all(index).map { "\($0.finding.path) \($0.name)" })
    return exceptions.flatMap { path, names in names.keys.map { "\(path) \($0)" } }
      .filter { !found.contains($0) }.sorted()
  }

  private static func unexpected(_ all: [(name: String, finding: Finding)]) -> [Finding] {
    all.compactMap { name, finding in
      exceptions[finding.path]?[name] != nil ? nil : finding
    }
  }

  private static func all(_ index: CodeIndex) -> [(name: String, finding: Finding)] {
    var result: [(name: String, finding: Finding)] = []
    for (number, file) in index.files.enumerated() where file.source.isSource {
      for declaration in file.declarations {
        guard !declaration.isExported, !calledByTheLibrary.contains(declaration.name),
          let problem = Self.problem(of: declaration, in: number, index)
        else { continue }
        let name = file.text(of: declaration.token)
        result.append(
          (name, file.source.finding(file.line(of: declaration.token), "\(name) \(problem)")))
      }
    }
    return result
  }

  /// Describes why the declaration counts as unused. Returns `nil` if it is used.
  private static func problem(
    of declaration: Declaration, in file: Int, _ index: CodeIndex
  ) -> String? {
    let condition: String
    switch declaration.kind {
    case .function: condition = "has no caller"
    case .property:
      // Synthesized comparison and hashing read every stored property.
      guard !declaration.isStored || !owner(of: declaration, index, conformsTo: comparable) else {
        return nil
      }
      condition = "is never read"
    case .enumCase:
      guard !owner(of: declaration, index, conformsTo: rawTypes) else { return nil }
      condition = "is never constructed"
    case .type, .alias: condition = "is never used"
    }
    var isUsedByTests = false
    for place in index.places[declaration.name] ?? [] {
      guard !index.declared[place.file].contains(place.token) else { continue }
      // A use in its own body does not count.
      if place.file == file, let body = declaration.body, body.contains(place.token) { continue }
      guard uses(declaration, index.files[place.file].tokens, place.token) else { continue }
      if index.files[place.file].source.isSource { return nil }
      isUsedByTests = true
    }
    if !isUsedByTests { return "\(condition): remove it" }
    return declaration.isForTests
      ? nil
      : "\(condition) outside tests: move it there, remove it, or add \"For tests\" to its comment"
  }

  private static let comparable: Set<Name> = [
    Name("Hashable"), Name("Equatable"), Name("Comparable"), Name("Codable"),
  ]
  /// The cases of such an enum can be constructed from a raw value or through `allCases`.
  private static let rawTypes: Set<Name> = [
    Name("String"), Name("Int"), Name("UInt8"), Name("UInt16"), Name("UInt32"), Name("Int32"),
    Name("UInt64"), Name("CaseIterable"),
  ]

  private static func owner(
    of member: Declaration, _ index: CodeIndex, conformsTo words: Set<Name>
  ) -> Bool {
    guard let owner = member.owner, let header = index.headers[owner] else { return false }
    return !header.isDisjoint(with: words)
  }

  private static func uses(
    _ declaration: Declaration, _ tokens: [Token], _ at: Int
  ) -> Bool {
    switch declaration.kind {
    case .function: return Call(tokens, at).fits(declaration)
    case .property: return Usage(tokens, at).isRead
    case .enumCase: return !Usage(tokens, at).isMatched
    case .type, .alias: return at == 0 || tokens[at - 1].name != extensionWord
    }
  }

  private static let extensionWord = Name("extension")

  // MARK: Parameters

  /// Reports parameters that a function's body does not use. It skips a function whose name is not
  /// unique, because a protocol may dictate its parameters.
  static func parameterFindings(_ index: CodeIndex) -> [Finding] {
    var count: [Name: Int] = [:]
    for file in index.files where file.source.isSource {
      for declaration in file.declarations where declaration.kind == .function {
        count[declaration.name, default: 0] += 1
      }
    }
    var all: [(name: String, finding: Finding)] = []
    for file in index.files where file.source.isSource {
      for declaration in file.declarations
      where declaration.kind == .function && !declaration.isExported && count[declaration.name] == 1
      {
        guard let body = declaration.body, file.tokens[body.upperBound - 1].name != Name("{") else {
          continue
        }
        for parameter in declaration.parameters {
          let name = file.tokens[parameter.token].name
          guard name != Name("_"), !body.contains(where: { file.tokens[$0].name == name }) else {
            continue
          }
          all.append(
            (
              file.text(of: parameter.token),
              file.source.finding(
                file.line(of: parameter.token),
                "\(file.text(of: declaration.token)) does not use its parameter"
                  + " \(file.text(of: parameter.token)): remove it")
            ))
        }
      }
    }
    return unexpected(all)
  }
}
