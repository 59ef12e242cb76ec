/// Finds a `Locked` whose value is a function, or has one in an optional, a tuple or a collection.
///
/// Swift converts such a function whenever it passes from generic code to an `inout` parameter and
/// back. Each `withLock` thus wraps it in two more closures, until a call overflows the stack. A
/// function in a struct is never converted.
enum LockedFunctions {
  static func findings(_ files: [SourceFile]) -> [Finding] {
    let aliases = Set(files.flatMap(functionAliases))
    return files.flatMap { file in
      file.code.offsets(of: "Locked").compactMap { offset in
        let value = enclosed(file.code[(offset + "Locked".utf8.count)...])
        let names = value.split { !$0.isLetter && !$0.isNumber }
        let isFunction =
          value.hasPrefix("<")
          ? value.contains("->") || names.contains(where: aliases.contains)
          : value.contains(/^\((?:\s*[(\[](?:[^()]*[,:])?)?\s*\{/)
        guard isFunction else { return nil }
        return file.finding(file.line(at: offset), "function in a `Locked`: put it in a struct")
      }
    }
  }

  private static func functionAliases(_ file: SourceFile) -> [Substring] {
    file.code.offsets(of: "typealias ").compactMap { offset in
      let text = String(decoding: file.code[offset...].prefix(400), as: UTF8.self)
      return text.prefixMatch(of: /typealias (\w+)[^=]*=\s*(?:.|[(,]\n|\n\s*\))*->/)?.output.1
    }
  }

  /// The generic arguments or the arguments at the start of `code`, with their brackets.
  private static func enclosed(_ code: ArraySlice<UInt8>) -> String {
    guard let open = code.first, "<(".utf8.contains(open) else { return "" }
    let close = UInt8(ascii: open == UInt8(ascii: "<") ? ">" : ")")
    var depth = 0
    let end = code.indices.first { at in
      if code[at] == open { depth += 1 }
      if code[at] == close, code[at - 1] != UInt8(ascii: "-") { depth -= 1 }
      return depth == 0
    }
    return String(decoding: code[..<(end ?? code.endIndex)], as: UTF8.self)
  }
}
