internal import KVBase
internal import KVCommand
internal import KVJSONForms

extension TransactionReport {
  /// The output of `kvctl txn`, as lines of tab-separated fields.
  func text(_ context: Context) -> [UInt8] {
    var text = Array((result.succeeded ? "SUCCESS\n" : "FAILURE\n").utf8)
    func add(_ name: String, _ fields: [Bytes], _ last: String? = nil) {
      text += name.utf8
      for field in fields { text += [9] + context.shown(field) }
      text += (last.map { "\t\($0)\n" } ?? "\n").utf8
    }
    for step in steps {
      switch step.result {
      case .record(let record?): add(step.name, [step.key, record.value])
      case .record(nil): add("absent", [step.key])
      case .page(let records, let more):
        for scanned in records {
          add(step.name, [scanned.key] + (step.isKeysOnly ? [] : [scanned.record.value]))
        }
        if more { add("more", []) }
      case .mutated, .count, .lease: add(step.name, [step.key], step.number?.value.line ?? "OK")
      }
    }
    return text
  }
}
