/// The targets that `Package.swift` declares, read from its text.
struct Manifest: Sendable {
  struct Target: Sendable {
    var name: String
    var line: Int
    var isExecutable: Bool
    var dependencies: [String] = []
    var path: String?
    /// A folder below `Sources`, or `Jepsen-lite`. Tests and their support targets have no group.
    var group: String?

    var folder: String { path?.split(separator: "/").last.map(String.init) ?? name }
  }

  static let repository = Manifest(
    SourceFile(
      path: "Package.swift",
      bytes: Repository.files.first { $0.path == "Package.swift" }?.bytes ?? []))

  let file: SourceFile
  let targets: [Target]
  /// The direct dependencies of each target that has a group.
  let dependencies: [String: [String]]

  private static let calls = [
    "library(", "harness(", "tool(", "tests(", ".target(", ".executableTarget(", ".testTarget(",
    ".systemLibrary(",
  ]

  init(_ file: SourceFile) {
    self.file = file
    targets = Self.calls.flatMap { call in
      file.code.offsets(of: call).compactMap { Self.target(call, at: $0, in: file) }
    }
    dependencies = Dictionary(
      uniqueKeysWithValues: targets.filter { $0.group != nil }.map { ($0.name, $0.dependencies) })
  }

  /// Parses a call that starts its line. The first string is the target's name, and the other
  /// strings are its dependencies and its path.
  private static func target(_ call: String, at offset: Int, in file: SourceFile) -> Target? {
    let line = file.line(at: offset)
    let indentation = file.code[file.range(ofLine: line).lowerBound..<offset]
    guard indentation.allSatisfy({ $0 == UInt8(ascii: " ") }) else { return nil }
    let text = callText(at: offset, in: file)
    let parts = text.split(separator: "\"", omittingEmptySubsequences: false)
    // The manifest's helper functions take the name as a parameter and declare no target.
    guard parts.count > 1, !parts[0].contains("name: name") else { return nil }
    var target = Target(
      name: String(parts[1]), line: line,
      isExecutable: call == "tool(" || call == ".executableTarget(")
    for position in stride(from: 3, to: parts.count, by: 2) {
      if parts[position - 1].contains("pkgConfig") { break }
      if parts[position - 1].hasSuffix("path: ") {
        target.path = String(parts[position])
      } else {
        target.dependencies.append(String(parts[position]))
      }
    }
    target.group = group(call, text, path: target.path)
    return target
  }

  private static func group(_ call: String, _ text: String, path: String?) -> String? {
    if let folders = path?.split(separator: "/") {
      return folders[0] == "Tests" ? nil : String(folders[folders.count - 2])
    }
    switch call {
    case "harness(": return "Jepsen-lite"
    case "tool(": return "Tools"
    case "library(": return text.firstMatch(of: /in: \.(\w)(\w+)/).map { $0.1.uppercased() + $0.2 }
    default: return nil
    }
  }

  /// Returns the text from `offset` to the parenthesis that closes the call.
  private static func callText(at offset: Int, in file: SourceFile) -> String {
    var depth = 0
    let end = file.code[offset...].firstIndex { byte in
      if byte == UInt8(ascii: "(") { depth += 1 }
      if byte == UInt8(ascii: ")") { depth -= 1 }
      return byte == UInt8(ascii: ")") && depth == 0
    }
    return String(decoding: file.bytes[offset..<(end ?? file.bytes.count)], as: UTF8.self)
  }
}

extension [String: [String]] {
  /// Treats the dictionary as a graph, and returns the keys that a path from `start` leads to.
  func reachable(from start: String) -> Set<String> {
    var found: Set<String> = []
    var pending = self[start] ?? []
    while let next = pending.popLast() {
      if found.insert(next).inserted { pending += self[next] ?? [] }
    }
    return found
  }
}
