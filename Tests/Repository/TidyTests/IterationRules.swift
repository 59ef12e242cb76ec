/// A core never iterates over a `Dictionary` or a `Set`. Their order differs between processes, so
/// a seed would not reproduce its run.
///
/// The rule collects the names that a type's files (`Type.swift`, `Type+More.swift`) declare as
/// dictionaries or sets, and reports iterations over them. Sorting first is allowed.
enum Iteration {
  static func applies(to file: SourceFile) -> Bool {
    Banned.isCore(file) || file.isSource && file.module == "KVSimulator"
  }

  static func findings(_ files: [SourceFile]) -> [Finding] {
    let cores = files.filter(applies)
    var names: [String: Set<String>] = [:]
    for file in cores {
      names[typeKey(file), default: []].formUnion(unorderedNames(file))
    }
    return cores.flatMap { findings($0, names: names[typeKey($0)] ?? []) }
  }

  private static func typeKey(_ file: SourceFile) -> String {
    let stem = file.name.split(separator: ".")[0].split(separator: "+")[0]
    return "\(file.module)/\(stem)"
  }

  /// Returns the names whose declared type or initial value is a dictionary or a set.
  static func unorderedNames(_ file: SourceFile) -> Set<String> {
    let declaration =
      /\b(?:var|let)\s+(\w+)\s*(?::\s*|=\s*)(?:\[\w[\w.]*\s*:|Set\b|Dictionary\b)/
    var names: Set<String> = []
    for number in lines(of: file, containing: ["var ", "let "]) {
      for match in file.code(ofLine: number).matches(of: declaration) {
        names.insert(String(match.1))
      }
    }
    return names
  }

  /// The methods whose results depend on the order of the elements.
  private static let ordered: Set<String> = [
    "map", "compactMap", "flatMap", "forEach", "filter", "reduce", "first", "enumerated",
    "popFirst", "randomElement", "joined",
  ]

  private static func findings(_ file: SourceFile, names: Set<String>) -> [Finding] {
    guard !names.isEmpty else { return [] }
    let loop = /\bfor\s+.+\s+in\s+(?:self\.)?(\w+)(?:\.(?:keys|values|indices))?\s*(?:\{|where\b|$)/
    let call = /\b(\w+)(?:\.(?:keys|values))?\.(\w+)\b/
    var result: [Finding] = []
    for number in lines(of: file, containing: Array(names)) {
      let line = file.code(ofLine: number)
      let calls = line.matches(of: call).filter { ordered.contains(String($0.2)) }
      let iterated = line.matches(of: loop).map(\.1) + calls.map(\.1)
      for name in iterated where names.contains(String(name)) {
        result.append(
          file.finding(
            number,
            "iterates over \(name), whose order differs from run to run: sort first, or use an"
              + " array"))
      }
    }
    return result
  }

  /// Returns the lines that contain one of the words. Regular expressions are slow, so they are
  /// matched only on these lines.
  private static func lines(of file: SourceFile, containing words: [String]) -> [Int] {
    Set(words.flatMap { file.code.offsets(of: $0) }.map { file.line(at: $0) }).sorted()
  }
}
