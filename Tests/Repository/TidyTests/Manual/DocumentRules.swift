/// Checks that the Swift names in the internals pages and the designs exist in the code.
enum Documents {
  /// On this page every backticked word must be declared in the sources. On the other pages only
  /// words in mixed case are checked, and tests may declare them.
  static let requestPath = "docs/internals/request-path.md"

  static func isAboutCode(_ file: SourceFile) -> Bool {
    file.isPage && (file.path.hasPrefix("docs/internals/") || file.path.hasPrefix("Sources/"))
  }

  /// The page's backticked names, with their lines: `Module.Type.member`, `Type.member`,
  /// `Module.Type`, or one name.
  static func names(in document: SourceFile) -> [(line: Int, name: String)] {
    document.proseLines.flatMap { number, text in
      text.matches(of: /`([^`]*)`/).compactMap { span in
        guard let name = span.1.wholeMatch(of: /([A-Za-z][\w.]*)(?:\(.*\))?/)?.1,
          !name.hasSuffix(".swift"), !name.hasSuffix(".md")
        else { return nil }
        let isMixedCase = name.contains(where: \.isUppercase) && name.contains(where: \.isLowercase)
        return isMixedCase || document.path == requestPath ? (number, String(name)) : nil
      }
    }
  }

  static func findings(_ document: SourceFile, _ index: CodeIndex) -> [Finding] {
    let names = names(in: document)
    guard !names.isEmpty else { return [document.finding(0, "the page names no code")] }
    let known = Known(index, withTests: document.path != requestPath)
    return names.compactMap { line, name in
      known.contains(name)
        ? nil : document.finding(line, "`\(name)` is not declared: use an existing name")
    }
  }

  private struct Known {
    var modules: Set<String> = []
    /// Types by module.
    var types: [String: Set<Name>] = [:]
    /// Members by type, from all modules.
    var members: [Name: Set<Name>] = [:]
    var all: Set<Name> = []

    init(_ index: CodeIndex, withTests: Bool) {
      // The index has only Swift files.
      modules = Set(Repository.files.filter(\.definesCModule).map(\.module))
      for file in index.files where withTests || file.source.isSource {
        let module = file.source.module
        modules.insert(module)
        for declaration in file.declarations {
          all.insert(declaration.name)
          if declaration.kind == .type || declaration.kind == .alias {
            types[module, default: []].insert(declaration.name)
          }
          if let owner = declaration.owner {
            members[owner, default: []].insert(declaration.name)
          }
        }
      }
    }

    func contains(_ text: String) -> Bool {
      var parts = text.split(separator: ".").map(String.init)
      guard let first = parts.first else { return false }
      if modules.contains(first) {
        parts.removeFirst()
        guard let type = parts.first else { return true }
        guard types[first]?.contains(Name(type)) == true else { return false }
      } else if parts.count > 1 {
        guard types.values.contains(where: { $0.contains(Name(first)) }) else { return false }
      }
      guard parts.count > 1 else { return parts.isEmpty || all.contains(Name(parts[0])) }
      return zip(parts, parts.dropFirst()).allSatisfy { owner, member in
        members[Name(owner)]?.contains(Name(member)) == true
      }
    }
  }
}
