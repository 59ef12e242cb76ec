/// Imports of the project's own modules that a file does not use, and dependencies in
/// `Package.swift` that no file of the target imports.
///
/// A file uses a module where it names a type, a function or a value that the module declares, or
/// a member of one of its types: that, too, needs the import. Types are not known here, so a member
/// of the same name that another module declares counts as well.
enum Imports {
  struct Names {
    /// Types, functions and values of the module itself.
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
          file.source.finding(line, "imports \(module) and names nothing of it: remove the import"))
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

  // Package.swift.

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
            "\(target.name) depends on \(dependency), and no file of it imports that: name what"
              + " is imported"))
      }
    }
    return result
  }
}
