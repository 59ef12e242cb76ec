internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVWire

/// Reports the value that made a `kvctl cas` fail.
enum FailedComparison {
  /// The maximum number of characters of the value in the error message. JSON has all of it.
  private static let shownCharacters = 200

  /// Prints the JSON result, and returns `error` with the value in its message.
  ///
  /// The refusal carries only the record's version, so the value takes a read. It is reported only
  /// if the record still has that version.
  static func report(_ error: KVError, of key: Bytes, _ context: Context) async throws -> KVError {
    guard let version = error.currentVersion else { return error }
    var error = error
    var members = context.members("key", key)
    members += [.init("condition_failed", .bool(true)), .init("found_version", .unsigned(version))]
    if version == 0 {
      members.append(.init("found_value", .null))
    } else {
      switch await context.client.perform(.get(key: key), try context.options()) {
      case .record(let record?, let receipt) where record.version.rawValue == version:
        try context.remember(receipt)
        members += context.members("found_value", record.value)
        let value = context.cell(record.value)
        let shown = value.prefix(shownCharacters)
        error.message +=
          ", and its value is '\(shown)\(shown.endIndex < value.endIndex ? "…" : "")'"
      case .record: error.message += "; the record has changed again since then"
      case let outcome:
        error.message += "; its value cannot be read: \(KVError(outcome).message(forLevels: []))"
      }
    }
    if context.form == .json { Console.out(JSON.object(members).line + "\n") }
    return error
  }
}
