package import KVBase
internal import KVClient
internal import KVClientCore

/// A flag that gives nodes a value each, written as `1=a,2=b`, `n1=a,n2=b` or `a,b`.
package enum NodeList {
  /// Whether the list has entries but no IDs, so that the IDs count by position, from 1.
  package static func isPositional(_ settings: Settings, _ name: String) -> Bool {
    let items = settings.texts(name)
    return !items.isEmpty && !items.contains { $0.contains("=") }
  }

  /// - Parameter form: Describes an entry in error messages, such as `ID=HOST:PORT`.
  package static func entries(
    _ settings: Settings, _ name: String, form: String
  ) throws(UsageError) -> [(node: NodeID, value: String)] {
    let items = settings.texts(name)
    if isPositional(settings, name) {
      return items.enumerated().map { (NodeID(UInt32($0.offset + 1)), $0.element) }
    }
    return try items.map { item throws(UsageError) in
      if let entry = Endpoint.nodeEntry(item) { return entry }
      throw UsageError(
        "--\(name): '\(item)' is not \(form), with an ID from 1 to 65535"
          + (item.contains("=") ? "" : ". Give an ID to every entry or to none"))
    }
  }
}

extension CommandSpec {
  /// Joins the lists of addresses that the shell has split at the spaces after their commas. A word
  /// continues a list only if it has a `:` or a `=`, which no command's name has.
  package static func joiningLists(in arguments: [String], flags: [Flag]) -> [String] {
    let lists = flags.filter(\.takesAddresses).map { "--\($0.name)" }
    var joined: [String] = []
    var isInList = false
    for (at, word) in arguments.enumerated() {
      if word == "--" { return joined + arguments[at...] }
      let previous = joined.last ?? ""
      let isEntry = !word.hasPrefix("-") && word.contains { $0 == ":" || $0 == "=" }
      if isInList, word.hasPrefix(",") || previous.hasSuffix(",") && isEntry {
        joined[joined.count - 1] += word
      } else {
        isInList = lists.contains { previous == $0 || word.hasPrefix($0 + "=") }
        joined.append(word)
      }
    }
    return joined
  }
}

extension Flag {
  fileprivate var takesAddresses: Bool {
    value.map { $0 == "LIST" || $0.hasSuffix("…") || $0.hasPrefix("HOST:PORT") } ?? false
  }
}
