/// Finds unused imports of the project's modules, and dependencies in `Package.swift` that no file
/// of the target imports.
///
/// A file uses a module if it names one of the module's types, functions, values or members. The
/// rule has no type information, so a member with the same name from another module counts too.
enum Imports {
  struct Names {
    /// The module's types, and its top-level functions and values.
    var global: Set<Name> = []
    var members: [Name: [Declaration]] = [:]
  }

  static func names(_ index: CodeIndex) -> [String: Names] {
    var result: [String: Names] = [:]
    for file in index.files where file.source.isSource {
      for declaration in file.declarations where !declaration.isPrivate {
        if declaration.owner == nil || declaration.kind == .type || declaration.kind == .alias {
          result[file.source.module, default: Names()].global.insert(declaration.name)
        } else {
          result[file.source.module, default: Names()].members[declaration.name, default: []]
            .append(
              declaration)
        }
      }
    }
    return result
  }

  private static let dot = Name(".")

  static func findings(_ index: CodeIndex) -> [Finding] {
    let names = names(index)
    var result: [Finding] = []
    for file in index.files {
      for (line, module) in Layers.imports(of: file.source) {
        guard let declared = names[module] else { continue }
        guard !file.tokens.indices.contains(where: { uses(declared, file.tokens, $0) }) else {
          continue
        }
        result.append(
          file.source.finding(line, "imports \(module) but does not use it: remove the import"))
      }
    }
    return result
  }

  private static func uses(_ declared: Names, _ tokens: [Token], _ at: Int) -> Bool {
    let name = tokens[at].name
    guard name.isWord else { return false }
    if declared.global.contains(name) { return true }
    guard at > 0, tokens[at - 1].name == dot, let members = declared.members[name] else {
      return false
    }
    return members.contains { member in
      member.kind != .function || Call(tokens, at).fits(member)
    }
  }

  // MARK: Package.swift

  static func manifestFindings(_ manifest: Manifest, _ files: [SourceFile]) -> [Finding] {
    let libraries = Set(manifest.targets.filter { !$0.isExecutable }.map(\.name))
    var imported: [String: Set<String>] = [:]
    for file in files where file.isSwift {
      for (_, module) in Layers.imports(of: file) {
        imported[file.module, default: []].insert(module)
      }
    }
    var result: [Finding] = []
    for target in manifest.targets {
      guard let names = imported[target.folder] else { continue }
      for dependency in target.dependencies
      where libraries.contains(dependency) && !names.contains(dependency) {
        result.append(
          manifest.file.finding(
            target.line,
            "\(target.name) depends on \(dependency) but does not import it: list the"
              + " modules that it imports"))
      }
    }
    return result
  }
}
