internal import KVBase
internal import KVCommand

/// The elements that blocking pops have removed, until their delivery is confirmed.
///
/// A delivery has the u64 deadline and the commands that undo the pop, encoded as in a `RedisCall`.
/// Its parts are elements of one tree, under the delivery's u64 number and a u8 position. Numbers
/// and deadlines ascend together.
struct UnconfirmedPops {
  /// The time after which an element without a confirmation returns to its key.
  private static var milliseconds: UInt64 { 30_000 }
  /// Maximum number and size of the deliveries that one job returns. The others wait for the next
  /// job.
  private static var returnsPerJob: Int { 256 }
  private static var returnedBytes: Int { 256 << 10 }

  let dataset: Dataset

  /// The deadline of a delivery that starts now.
  private var latestDeadline: ExpiryDeadline {
    ExpiryDeadline(milliseconds: Self.milliseconds, after: dataset.context.elapsedMilliseconds)
  }

  private func open() throws(CommandError) -> StoredCollection {
    try StoredCollection.system(RedisRow.unconfirmedPops, in: dataset)
  }

  /// Returns the delivery's number, or 0 if there is nothing to undo.
  func track(_ undo: [[Bytes]]) throws(CommandError) -> UInt64 {
    guard !undo.isEmpty, dataset.hasUnitChanged else { return 0 }
    var writer = ByteWriter()
    writer.append(latestDeadline)
    writer.append(raw: RedisCall(.pipeline, undo).commands)
    let encoded = writer.take()
    let number = dataset.newCollectionID()
    let deliveries = try open()
    for (part, start) in stride(from: 0, to: encoded.count, by: Limits.valueBytes).enumerated() {
      writer.append(number)
      writer.append(UInt8(clamping: part))
      let value = encoded[start..<min(start + Limits.valueBytes, encoded.count)]
      try deliveries.tree.set(writer.take(), to: value)
    }
    try deliveries.save()
    return number
  }

  /// Ignores a number without a delivery, because its element may have returned.
  func confirm(_ numbers: [Bytes]) throws(CommandError) {
    let deliveries = try open()
    for number in numbers where number.count == 8 {
      for command in try remove(number, from: deliveries) {
        try dataset.require(.write, command.dropFirst().first ?? Bytes())
      }
    }
  }

  /// Removes a delivery, and returns its commands.
  private func remove(_ number: Bytes, from deliveries: StoredCollection) throws(CommandError)
    -> [[Bytes]]
  {
    var encoded = ByteWriter()
    var part = UInt8(0)
    while part < .max, let value = try deliveries.tree.remove(Bytes(number.array + [part])) {
      encoded.append(raw: value)
      part += 1
    }
    guard encoded.count > 8 else { return [] }
    try deliveries.save()
    var reader = ByteReader(encoded.take())
    var commands = [[Bytes]]()
    reader.offset = 8
    while let arguments = try? RedisCall.arguments(from: &reader) { commands.append(arguments) }
    return commands
  }

  /// Runs at the start of every job. Deliveries that cannot be undone now wait for a later job.
  func returnOverdue() throws(ReadFailure) {
    guard !RedisFault.heldElementLost.isPlanted else { return }
    dataset.beginUnit()
    let overdue = try? removeOverdue()
    // Undoing the newest pop first restores the order of a list.
    for command in (overdue ?? []).reversed().joined() { _ = dataset.run(command) }
    if case .read(.locked)? = dataset.interruption { return dataset.rollBackUnit() }
    if case .read(let failure)? = dataset.interruption { throw failure }
    let fits = dataset.effectBytes <= dataset.limits.writtenBytes
    if overdue == nil || dataset.interruption != nil || !fits { dataset.rollBackUnit() }
  }

  /// Returns the commands of each delivery, oldest first.
  private func removeOverdue() throws(CommandError) -> [[[Bytes]]] {
    let deliveries = try open()
    var overdue = [[[Bytes]]]()
    var bytes = 0
    while deliveries.tree.count > 0, overdue.count < Self.returnsPerJob,
      case let oldest = try deliveries.tree.element(at: 0), oldest.key.count == 9,
      oldest.value.count > 8, isOverdue(ExpiryDeadline(oldest.value.load(UInt64.self, at: 0)))
    {
      bytes += oldest.value.count
      guard overdue.isEmpty || bytes <= Self.returnedBytes else { break }
      overdue.append(try remove(oldest.key[0..<8], from: deliveries))
    }
    return overdue
  }

  /// A deadline that is too late for a delivery comes from a backup, which has another elapsed
  /// time.
  private func isOverdue(_ deadline: ExpiryDeadline) -> Bool {
    deadline.isDue(at: dataset.context.elapsedMilliseconds) || deadline > latestDeadline
  }

  func removeAll() throws(CommandError) {
    let deliveries = try open()
    guard deliveries.tree.count > 0 else { return }
    try deliveries.tree.remove(ranks: 0..<deliveries.tree.count)
    try deliveries.save()
  }
}
