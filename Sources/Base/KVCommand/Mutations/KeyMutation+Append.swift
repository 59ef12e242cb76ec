package import KVBase

extension KeyMutation {
  /// Appends bytes to the value. An absent value counts as empty. Nothing changes if the new value
  /// would exceed `Limits.valueBytes`, so that limit must be the same on all replicas. Fields:
  /// suffix (u32 length, bytes).
  package struct Append: KeyMutationKind {
    package var suffix: Bytes

    package init(suffix: Bytes) { self.suffix = suffix }
  }

  package static func append(suffix: Bytes) -> KeyMutation { .append(Append(suffix: suffix)) }
}

extension KeyMutation.Append {
  func encode(into writer: inout ByteWriter) { writer.append(sized: suffix) }

  init(from reader: inout ByteReader) throws(WireError) {
    suffix = try reader.readSized(limit: Limits.valueBytes, what: "suffix")
  }

  var problem: String? { Record.problem(withValue: suffix) }

  var needsRecord: Bool { true }

  var needsConsensus: Bool { true }

  var adviceWithoutConsensus: String { "store each element under a separate key and scan the keys" }

  func effect(on current: Record?, at index: LogIndex) -> MutationEffect {
    // Older clients must be able to decode the result, so there is no special one.
    if let current, current.isCollection {
      return MutationEffect(.none, .conditionFailed(current: current.version))
    }
    let present = current?.value ?? Bytes()
    let length = present.count + suffix.count
    guard length <= Limits.valueBytes else {
      return MutationEffect(.none, .valueTooLong(current: UInt32(present.count)))
    }
    var value = ByteWriter(capacity: length)
    value.append(raw: present)
    value.append(raw: suffix)
    return MutationEffect(
      .put(value: value.take()), .appended(length: UInt32(length), version: index))
  }
}
