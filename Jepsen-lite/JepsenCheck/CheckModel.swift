/// The models of `jepsen-lite check`.
enum CheckModel: String, Sendable, CaseIterable {
  case register, counter, list, set, bank, scan, ids, locks
  case listAppend = "list-append"
  case rwRegister = "rw-register"
  case string

  /// The names that Knossos, Jepsen, Maelstrom and Porcupine use for these models.
  static let aliases: KeyValuePairs<String, CheckModel> = [
    "cas-register": .register, "lin-kv": .register, "set-full": .set, "unique-ids": .ids,
    "mutex": .locks, "txn-list-append": .listAppend, "txn-rw-register": .rwRegister, "kv": .string,
  ]

  var isTransactional: Bool { self == .listAppend || self == .rwRegister }
}
